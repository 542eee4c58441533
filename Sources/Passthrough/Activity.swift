import Sys

/// All that a relay knows about its traffic: when bytes last moved, who sent them, and whether the
/// stream is TLS. It cannot see where a request or a response ends.
///
/// So three things look quiet although a call is under way: a response with silent gaps, such as
/// that of `vault monitor`; a slow first request over TLS, which a session ticket follows; and a
/// slow request over TLS within `acknowledgementTime` of the previous response. A stop may close
/// such a relay and still exit with 0, and a full port may evict it.
struct Activity {
  /// What a node sends this early on a TLS connection may be its handshake, a session ticket or
  /// HTTP/2 SETTINGS. The last two can follow the first request without being its response.
  static let setupTime = Duration.seconds(1)
  /// What a TLS client sends this soon after the node may be an HTTP/2 acknowledgement, to which
  /// the node never responds.
  static let acknowledgementTime = Duration.milliseconds(250)

  let isTLS: Bool
  private(set) var lastSender = Relay.Side.client
  private(set) var lastTraffic: MonotonicTime
  private var lastNodeTraffic: MonotonicTime?
  private let connectedAt: MonotonicTime

  init(isTLS: Bool, connectedAt: MonotonicTime) {
    self.isTLS = isTLS
    self.connectedAt = connectedAt
    lastTraffic = connectedAt
  }

  mutating func record(from side: Relay.Side, now: MonotonicTime) {
    lastSender = side
    lastTraffic = now
    if side == .node { lastNodeTraffic = now }
  }

  /// The node has sent last, and not while the connection was being set up.
  var hasNodeResponded: Bool {
    guard lastSender == .node else { return false }
    return !isTLS || lastTraffic - connectedAt >= Self.setupTime
  }

  /// The last traffic; nil while the client evidently waits for a response. This is weaker evidence
  /// than `hasNodeResponded`, so it takes seconds of quiet to act on it.
  var quietSince: MonotonicTime? {
    guard let lastNodeTraffic else { return nil }
    if lastSender == .node { return lastTraffic }
    let mayBeAcknowledgement = isTLS && lastTraffic - lastNodeTraffic < Self.acknowledgementTime
    return mayBeAcknowledgement ? lastTraffic : nil
  }
}
