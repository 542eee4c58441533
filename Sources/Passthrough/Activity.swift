import Sys

/// Everything that a relay knows about its traffic: when bytes last moved, who sent them, and
/// whether the stream is TLS. It cannot see where a request or a response ends.
///
/// So a relay can look quiet during a call, in three cases:
/// - a response with silent gaps, such as that of `vault monitor`;
/// - a slow first request over TLS, after which the node sends a session ticket;
/// - a slow request over TLS, sent within `acknowledgementTime` of the previous response.
///
/// A stop may close such a relay and still exit with 0, and a full port may evict it.
struct Activity {
  /// For this long after connecting, a node's TLS bytes do not count as a response. They may be its
  /// handshake, a session ticket or HTTP/2 SETTINGS. The last two can arrive after the client's
  /// first request.
  static let setupTime = Duration.seconds(1)
  /// If a TLS client sends within this time after the node, the relay still counts as quiet. The
  /// bytes may be an HTTP/2 acknowledgement, to which the node never responds.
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

  /// Whether the node was the last to send. Over TLS, bytes within `setupTime` do not count.
  var hasNodeResponded: Bool {
    guard lastSender == .node else { return false }
    return !isTLS || lastTraffic - connectedAt >= Self.setupTime
  }

  /// The time of the last traffic; nil while the client evidently waits for a response. Silence is
  /// weaker evidence of a finished call than `hasNodeResponded`, so callers normally wait for
  /// seconds.
  var quietSince: MonotonicTime? {
    guard let lastNodeTraffic else { return nil }
    if lastSender == .node { return lastTraffic }
    let mayBeAcknowledgement = isTLS && lastTraffic - lastNodeTraffic < Self.acknowledgementTime
    return mayBeAcknowledgement ? lastTraffic : nil
  }
}
