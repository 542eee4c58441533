import ProxyProtocol
import Redirect
import Serving
import Sys
import Telemetry

/// What the connections of one loop share.
final class RelayContext {
  let shared: RelayState
  let settings: PassthroughSettings
  let counts: RelayCounts
  let outcomes: Counters<Outcome>
  let buffers = BufferPool(faults: Faults())
  /// The time at the start of this loop iteration.
  var now: MonotonicTime
  var routes: RouteTable
  /// Nil until a stop begins.
  var stop: StopSchedule?
  private var limiters: [Event: LogLimiter] = [:]

  init(_ shared: RelayState, counts: RelayCounts, outcomes: Counters<Outcome>, now: MonotonicTime) {
    self.now = now
    self.outcomes = outcomes
    self.shared = shared
    settings = shared.settings
    self.counts = counts
    routes = shared.cell.routes
  }

  func warn(_ event: Event, _ message: Log.Message, _ metadata: Log.Metadata) {
    let suppressed = limiters[event, default: LogLimiter()].permit(now)
    guard let suppressed else { return }
    shared.log.warning(
      event, message, metadata: metadata.merging(["suppressed": "\(suppressed)"]) { $1 })
  }

  /// - Parameter error: nil if the peer is not in `--proxy-protocol-from`.
  func proxyHeaderRefused(_ error: ProxyHeaderError?, from peer: SocketAddress) {
    let reason = error.map { "\($0.message)" } ?? "its address is not in --proxy-protocol-from"
    warn(
      error == nil ? .proxySourceRefused : .proxyHeaderRefused, "passthrough connection refused",
      ["reason": "\(reason)", "peer": "\(peer)"])
  }

  func closed(_ relay: Relay, _ end: RelayEnd) {
    counts.closed.add(end)
    if relay.bytesToClient == 0, let failure = relay.failure ?? end.outcome {
      outcomes.add(failure)
    }
    let accessLog = shared.accessLog
    guard settings.logsConnections, accessLog.isEnabled, end != .noData else { return }
    var line = LogLine(accessLog.format, level: .info, .passthrough, message: "connection")
    line.append("client", relay.clientAddress.description)
    if relay.clientAddress != relay.peerAddress { line.append("lb", relay.peerAddress.description) }
    if let address = relay.nodeAddress { line.append("address", address.description) }
    line.append("reason", end.rawValue)
    line.append("bytes_to_node", "\(relay.bytesToNode)")
    line.append("bytes_to_client", "\(relay.bytesToClient)")
    line.append("dur_us", "\((now - relay.openedAt).wholeNanoseconds / 1000)")
    accessLog.write(line)
  }
}
