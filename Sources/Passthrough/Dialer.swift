import Glibc
import ProxyProtocol
import Redirect
import Serving
import Sys
import Telemetry

/// Connects to the active node for one client, and holds the client while no connection is
/// possible. It also holds the client while the node is suspect. If the client cannot be held any
/// longer, the dialer tries the suspect node anyway.
///
/// The dialer tries the node's addresses (the `Route`), usually beginning with the one that worked
/// last. Discovery lists the addresses in this order:
/// 1. the addresses at which the node is probed, or else those that its host name resolves to;
/// 2. the IP address registered in Consul.
///
/// Discovery leaves out this redirector's own listeners. With `--allow-target`, an address is
/// listed only if the flag permits that address or its host name.
struct Dialer {
  enum Progress {
    case connecting, held
    case failed(RelayEnd)
  }

  /// The wait between two attempts to connect while the same node stays active.
  static let retryInterval = Duration.milliseconds(100)

  private let context: RelayContext
  private(set) var node: RelaySocket?
  private(set) var address: SocketAddress?
  private var route: Route?
  /// The addresses of the route that have failed in this attempt.
  private var failed: [SocketAddress] = []
  private var hold = Hold()

  init(_ context: RelayContext) {
    self.context = context
  }

  var holdEnd: MonotonicTime {
    context.settings.hold.deadline(
      for: context.routes.destination, arrival: hold.since ?? context.now)
  }

  /// Tries each address of the route once.
  mutating func start() -> Progress {
    node = nil
    address = nil
    failed = []
    guard context.routes.destination.isSuspect else { return connect() }
    let isHeld = wait()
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
    let last = context.shared.lastGood.withLock { $0 }
    // If discovery has reordered the addresses, start again with the first.
    var lastGood = last?.route == context.routes.route ? last?.address : nil
    // Do not prefer a loopback address just because it worked last. The node would see every relay
    // come from a loopback address, and could treat its client as local.
    if lastGood?.isLoopback == true, untried.first?.isLoopback == false { lastGood = nil }
    guard let next = untried.first(where: { $0 == lastGood }) ?? untried.first else {
      let isHeld = wait()
      if isHeld { return .held }
      context.shared.cell.countRefusal()
      let cause: RelayEnd = context.routes.route == nil ? .noActiveNode : .connectFailed
      return .failed(holdEnd > context.now ? .holdLimit : cause)
    }
    address = next
    route = context.routes.route
    do { node = RelaySocket(try StreamSocket(connectingTo: next)) } catch { return fail(error) }
    return .connecting
  }

  /// Sends the PROXY header once the node has accepted.
  ///
  /// - Returns: false if the socket is still connecting, as when the poll event was for the socket
  ///   of an earlier attempt.
  mutating func finish(header: [UInt8]?) throws(SystemError) -> Bool {
    guard let node, try node.socket.hasConnected() else { return false }
    // The new socket's send buffer is empty, so it has room for the whole header.
    if let header, node.socket.send(header.span) != .bytes(header.count) {
      throw SystemError("send", code: ECONNRESET)
    }
    if let address { context.shared.lastGood.withLock { $0 = (address, route) } }
    endHold(isAbandoned: false)
    return true
  }

  /// Holds the client. Returns false if its hold has expired, or no more clients can be held.
  private mutating func wait() -> Bool {
    guard holdEnd > context.now else { return false }
    let hasPermit = hold.acquire(from: context.shared.limits.holds, now: context.now)
    guard hasPermit else { return false }
    if context.routes.destination.suspicion != .brief {
      let isNew = hold.beginCounting()
      if isNew { context.counts.events.add(.held) }
    }
    return true
  }

  mutating func endHold(isAbandoned: Bool) {
    if let waited = hold.countedWait(at: context.now) {
      context.shared.cell.countHold(waited: waited, isAbandoned: isAbandoned)
    }
    hold.release(to: context.shared.limits.holds)
  }
}
