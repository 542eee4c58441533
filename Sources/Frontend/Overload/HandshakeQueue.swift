import Serving
import Sys

/// The TLS handshakes of one worker that have input and wait for CPU time, by connection slot.
///
/// A handshake costs up to 5 ms and a request 0.01 ms, so handshakes wait here, unread, while
/// established connections are served. The connection limit bounds the queue.
///
/// The order is adaptive LIFO (Maurer, "Fail at Scale", ACM Queue 2015):
/// - Normally the oldest ClientHello goes first.
/// - Once a ClientHello has waited for `delayTarget`, the queue is *congested*. The newest then
///   goes first, until the queue is empty.
///
/// The queue drops nothing, so a short burst is served in full. Plain FIFO, as in nginx and
/// HAProxy, is not the default: under overload, every client would wait for seconds or time out,
/// and health checks would fail.
struct HandshakeQueue {
  /// Six handshakes of light clients run for each handshake of a heavy client, which is one with a
  /// high connection rate. Heavy clients must not starve: one address may be a NAT gateway or a
  /// load balancer.
  static let lightPerHeavy = 6

  /// The queue's separate lists: first those of light clients, then those of heavy clients, each in
  /// order of priority. A started handshake has already cost CPU time, so it comes before a new
  /// ClientHello.
  private enum Lane: Int, CaseIterable {
    case lightStarted, healthChecker, light, heavyStarted, heavy
  }

  private let delayTarget: Duration
  private var lanes = SlotLists(lists: Lane.allCases.count)
  private var position = 0
  /// When the queue became congested and switched to LIFO; nil while it is FIFO.
  private(set) var congestedSince: MonotonicTime?

  init(delayTarget: Duration) {
    self.delayTarget = delayTarget
  }

  var count: Int { lanes.total }
  var isCongested: Bool { congestedSince != nil }

  func contains(_ slot: Int) -> Bool { lanes.list(of: slot) != nil }

  /// - Parameter isStarted: the server has responded to the ClientHello, and this is a later step.
  mutating func push(_ slot: Int, _ client: ClientClass, isStarted: Bool, now: MonotonicTime) {
    let lane: Lane =
      switch (client, isStarted) {
      case (.healthChecker, false): .healthChecker
      case (.light, false): .light
      case (.heavy, false): .heavy
      case (.healthChecker, true), (.light, true): .lightStarted
      case (.heavy, true): .heavyStarted
      }
    lanes.move(slot, to: lane.rawValue, time: now)
  }

  mutating func remove(_ slot: Int) {
    lanes.remove(slot)
    if count == 0 { congestedSince = nil }
  }

  /// Removes and returns the handshake that runs next.
  mutating func pop(now: MonotonicTime) -> Int? {
    if !isCongested, [.healthChecker, .light, .heavy].contains(where: { isLate($0, now) }) {
      congestedSince = now
    }
    position = (position + 1) % (Self.lightPerHeavy + 1)
    let light = oldest(.lightStarted) ?? next(in: .healthChecker) ?? next(in: .light)
    let heavy = oldest(.heavyStarted) ?? next(in: .heavy)
    let isHeavyFirst = position == 0
    let preferred = isHeavyFirst ? heavy : light
    let other = isHeavyFirst ? light : heavy
    guard let slot = preferred ?? other else { return nil }
    remove(slot)
    return slot
  }

  /// The ClientHello that is least likely to be served: the oldest from a heavy client, or else the
  /// oldest from a light client.
  var leastPromising: Int? { oldest(.heavy) ?? oldest(.light) }

  private func next(in lane: Lane) -> Int? {
    isCongested ? lanes.newest(lane.rawValue) : oldest(lane)
  }
  private func oldest(_ lane: Lane) -> Int? { lanes.oldest(lane.rawValue) }

  private func isLate(_ lane: Lane, _ now: MonotonicTime) -> Bool {
    guard let slot = oldest(lane) else { return false }
    return now - lanes.time(of: slot) > delayTarget
  }
}
