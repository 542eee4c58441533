import Sys

/// Everything that a relay knows about its traffic: when bytes last moved, who sent them, and
/// whether the stream is TLS. A relay cannot see where a request or a response ends.
///
/// A relay is *quiet* if no request seems to be in progress. A stop may close a quiet relay and
/// still exit with 0, and a full port may evict it.
///
/// Known limit: a busy relay looks quiet during
/// - a response with silent gaps, such as that of `vault monitor`;
/// - a slow first request over TLS, if the node sends a session ticket meanwhile;
/// - a slow request over TLS, sent within `acknowledgementTime` of the previous response.
struct Activity {
  /// Over TLS, the node's bytes do not count as a response for this long after connecting. The node
  /// sends its handshake then, and its session ticket or HTTP/2 SETTINGS may even follow the
  /// client's first request.
  static let setupTime = Duration.seconds(1)
  /// If a TLS client sends bytes within this time of the node's last bytes, the relay still counts
  /// as quiet. The client may just be acknowledging an HTTP/2 frame, and then awaits no response.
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

  /// When the relay became quiet; nil while the client evidently waits for a response. Callers
  /// normally close a relay only after seconds of quiet, because a short silence may be a gap
  /// within a response.
  var quietSince: MonotonicTime? {
    guard let lastNodeTraffic else { return nil }
    if lastSender == .node { return lastTraffic }
    let mayBeAcknowledgement = isTLS && lastTraffic - lastNodeTraffic < Self.acknowledgementTime
    return mayBeAcknowledgement ? lastTraffic : nil
  }
}
