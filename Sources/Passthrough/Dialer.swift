import Glibc
import ProxyProtocol
import Redirect
import Sys
import Telemetry

/// Gets one client a connection to the active node, and holds it while that is not possible.
struct Dialer {
  enum Progress {
    case connecting, held
    case failed(RelayEnd)
  }

  /// The pause between two attempts to connect while the same node stays active.
  static let retryInterval = Duration.milliseconds(100)

  private let context: RelayContext
  private(set) var node: RelaySocket?
  private(set) var address: SocketAddress?
  /// The addresses of the route that have failed in this attempt.
  private var failed: [SocketAddress] = []
  private var heldSince: MonotonicTime?
  private var hasHoldPermit = false
  /// False while the hold is too brief for the metrics and the failover report.
  private var isHoldCounted = false

  init(_ context: RelayContext) {
    self.context = context
  }

  var holdEnd: MonotonicTime {
    context.settings.hold.deadline(
      for: context.routes.destination, arrival: heldSince ?? context.now)
  }

  /// Tries each address of the route once.
  mutating func start() -> Progress {
    node = nil
    address = nil
    failed = []
    guard context.routes.destination.isSuspect else { return connect() }
    let isHeld = hold()
    return isHeld ? .held : connect()
  }

  mutating func fail(_ error: SystemError) -> Progress {
    node = nil
    guard let address else { return connect() }
    failed.append(address)
    context.counts.events.add(.connectFailed)
    context.warn(
      .passthroughConnectFailed, "cannot connect to an address of the active node",
      ["address": "\(address)", "reason": "\(error)"])
    return connect()
  }

  private mutating func connect() -> Progress {
    let untried = (context.routes.route?.addresses ?? []).filter { !failed.contains($0) }
    let lastGood = context.shared.lastGood.withLock { $0 }
    guard let next = untried.first(where: { $0 == lastGood }) ?? untried.first else {
      let isHeld = hold()
      if isHeld { return .held }
      context.shared.cell.countRefusal()
      let cause: RelayEnd = context.routes.route == nil ? .noActiveNode : .connectFailed
      return .failed(holdEnd > context.now ? .holdLimit : cause)
    }
    address = next
    do { node = RelaySocket(try StreamSocket(connectingTo: next)) } catch { return fail(error) }
    return .connecting
  }

  /// Sends the PROXY header once the node has accepted.
  ///
  /// - Returns: false if it is still connecting: the event may be one of an earlier attempt.
  mutating func finish(header: [UInt8]?) throws(SystemError) -> Bool {
    guard let node, try node.socket.hasConnected() else { return false }
    // An empty send buffer takes it whole.
    if let header, node.socket.send(header.span) != .bytes(header.count) {
      throw SystemError("send", code: ECONNRESET)
    }
    context.shared.lastGood.withLock { $0 = address }
    endHold(isAbandoned: false)
    return true
  }

  /// - Returns: false if the hold is over or full.
  private mutating func hold() -> Bool {
    guard holdEnd > context.now else { return false }
    if !hasHoldPermit { hasHoldPermit = context.shared.limits.holds.tryAcquire() }
    guard hasHoldPermit else { return false }
    if heldSince == nil { heldSince = context.now }
    if !isHoldCounted, context.routes.destination.suspicion != .brief {
      isHoldCounted = true
      context.counts.events.add(.held)
    }
    return true
  }

  mutating func endHold(isAbandoned: Bool) {
    guard hasHoldPermit, let heldSince else { return }
    hasHoldPermit = false
    context.shared.limits.holds.release()
    guard isHoldCounted else { return }
    context.shared.cell.countHold(waited: context.now - heldSince, isAbandoned: isAbandoned)
  }
}
