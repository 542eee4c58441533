import ProxyProtocol
import Redirect
import Sys
import Telemetry

/// What the connections of one loop share.
final class RelayContext {
  let settings: PassthroughSettings
  let limits: SharedLimits
  let counts: RelayCounts
  let buffers = BufferPool(faults: Faults())
  /// The time at the start of this loop iteration.
  var now: MonotonicTime
  /// Nil while no node is active.
  var route: Route?
  var destination = Destination.missing(lastActive: nil)
  var isStopping = false
  /// As `host:port`.
  var sealedNodes: Set<String> = []

  private let log: Log
  private let accessLog: LogWriter?
  private var proxyLimiter = LogLimiter()
  private var connectLimiter = LogLimiter()
  private var acceptLimiter = LogLimiter()

  init(
    _ settings: PassthroughSettings, limits: SharedLimits, counts: RelayCounts, log: Log,
    accessLog: LogWriter?, now: MonotonicTime
  ) {
    self.settings = settings
    self.limits = limits
    self.counts = counts
    self.log = log
    self.accessLog = settings.logsConnections ? accessLog : nil
    self.now = now
  }

  /// - Parameter error: nil if the peer may not send a header.
  func proxyHeaderRefused(_ error: ProxyHeaderError?, from peer: SocketAddress) {
    guard let suppressed = proxyLimiter.permit(now) else { return }
    let reason = error.map { "\($0.message)" } ?? "its address is not in --proxy-protocol-from"
    log.warning(
      error == nil ? .proxySourceRefused : .proxyHeaderRefused, "passthrough connection refused",
      metadata: ["reason": "\(reason)", "peer": "\(peer)", "suppressed": "\(suppressed)"])
  }

  func connectFailed(to address: SocketAddress, _ error: SystemError) {
    counts.events.add(.connectFailed)
    guard let suppressed = connectLimiter.permit(now) else { return }
    log.warning(
      .passthroughConnectFailed, "cannot connect to the active node; holding the connection",
      metadata: ["address": "\(address)", "reason": "\(error)", "suppressed": "\(suppressed)"])
  }

  func acceptFailed(_ error: SystemError) {
    guard let suppressed = acceptLimiter.permit(now) else { return }
    log.warning(
      .acceptFailed, "cannot accept passthrough connections; retrying",
      metadata: ["reason": "\(error)", "suppressed": "\(suppressed)"])
  }

  func closed(_ relay: Relay, _ end: RelayEnd) {
    counts.closed.add(end)
    guard let accessLog, accessLog.isEnabled, end != .noData else { return }
    var line = LogLine(accessLog.format, level: .info, .passthrough, message: "connection")
    line.append("client", relay.clientAddress.description)
    if relay.clientAddress != relay.peerAddress { line.append("lb", relay.peerAddress.description) }
    if let address = relay.nodeAddress { line.append("address", address.description) }
    line.append("reason", end.rawValue)
    line.append("bytes_to_node", "\(relay.toNode.bytes)")
    line.append("bytes_to_client", "\(relay.toClient.bytes)")
    line.append("dur_us", "\((now - relay.openedAt).wholeNanoseconds / 1000)")
    accessLog.write(line)
  }
}
