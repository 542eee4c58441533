@testable import Discovery
import Redirect

/// Checks that suspicion only delays clients, and no longer than a probe of their node is open, or
/// than 28 s after the last response.
struct SuspicionRecords {
  private struct Probes {
    /// When the oldest probe was sent that has no result. A reload does not change that.
    var openSince: Int64?
    /// Nil before the first response, as for the saved target after a restart.
    var slowest: Int64?
    /// When the last probe was sent, if it timed out.
    var timedOut: Int64?

    /// The longest timeout that RFC 6298 can derive from these responses.
    var timeoutMax: Int64 { slowest.map { 6 + 5 * $0 } ?? 1000 }
  }

  private var nodes: [String: Probes] = [:]
  /// When any node last responded.
  private var lastResponse: Int64?

  mutating func sent(to key: String, now: Int64) {
    if nodes[key]?.openSince == nil { nodes[key, default: Probes()].openSince = now }
  }

  mutating func received(_ result: OutboundResult, from key: String, sentAt: Int64, now: Int64) {
    var probes = nodes[key] ?? Probes()
    probes.openSince = nil
    probes.timedOut = nil
    switch result {
    case .success:
      lastResponse = now
      probes.slowest = max(probes.slowest ?? 0, now - sentAt)
    case .failure(let failure): if failure.kind == .timedOut { probes.timedOut = sentAt }
    }
    nodes[key] = probes
  }

  /// The redirector forgets an address that has left DNS when its probe times out. If the address
  /// then returns as the saved target, its next probe is a first one, and holds clients while late.
  mutating func restoredTarget(in world: ClusterWorld) {
    guard let target = world.published?.target, let key = world.publishedKey,
      world.machine.inventory.prober?.node(at: target)?.result == .pending
    else { return }
    nodes[key]?.timedOut = nil
  }

  /// How many milliseconds a node's own response times can hide that it is no longer active: an older
  /// response may still be on its way, and the next probe's timeout has adapted to such responses.
  func noticeTime(of key: String) -> Int64 {
    guard let probes = nodes[key], let slowest = probes.slowest else { return 0 }
    return slowest + probes.timeoutMax
  }

  func check(_ world: ClusterWorld) throws {
    let destination = world.cell.destination.load()
    if destination.node != world.published {
      throw Violation("suspicion never takes the target away", "\(destination)")
    }
    guard let key = world.publishedKey else { return }
    let probes = nodes[key] ?? Probes()
    if probes.timedOut != nil {
      if destination.isSuspect, world.now > (lastResponse ?? 0) + 28_000 {
        throw Violation("a redirector that reaches no node holds nobody after 28 s", key)
      }
    } else if destination.isSuspect {
      let openSince = probes.openSince ?? world.now
      if world.now - openSince < (destination.suspicion == .brief ? 5 : 55) {
        throw Violation("clients are held only while a probe is overdue", key)
      }
    } else if let sentAt = world.openProbe(of: key), world.now - sentAt > probes.timeoutMax {
      throw Violation("clients are held while a probe is overdue", key)
    }
  }
}
