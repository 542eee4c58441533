import Sys

/// What a relay infers about requests and responses from the size and timing of writes. It cannot
/// see where one ends, so in doubt it keeps the connection.
struct Conversation {
  enum Side: UInt64 {
    case client, node

    var other: Side { self == .client ? .node : .client }
  }

  /// Two TLS records with an HTTP/2 WINDOW_UPDATE each. A PING or a SETTINGS ack is smaller.
  static let controlBytesMax = 72
  /// From this size, flow control may pause an exchange, and its frames may arrive in batches.
  static let transferBytes = 16 << 10
  /// A client's write after a shorter pause may belong to what the node is still sending.
  static let pause = Duration.milliseconds(2)
  /// Within this time, a control frame from the client only acknowledges the node's bytes.
  static let acknowledgementTime = Duration.milliseconds(250)

  private(set) var lastSender = Side.client
  private(set) var lastTraffic: MonotonicTime
  private let isTLS: Bool
  /// The client's remaining flights for the TLS handshake and its first request.
  private var openingFlights: Int
  /// The node has sent more than control frames since the client's last write.
  private var hasResponse = false
  /// In both directions, since the last request began.
  private var exchangeBytes = 0

  init(isTLS: Bool, now: MonotonicTime) {
    (self.isTLS, openingFlights, lastTraffic) = (isTLS, isTLS ? 2 : 0, now)
  }

  /// The node has written last, and not in a transfer that may only be pausing.
  var isBetweenRequests: Bool { lastSender == .node && exchangeBytes < Self.transferBytes }

  /// Whether a write of the client's begins a request, after an earlier one is complete.
  func isNextRequest(bytes: Int, now: MonotonicTime) -> Bool {
    isBetweenRequests && openingFlights == 0 && followsResponse(bytes, now)
  }

  private func followsResponse(_ bytes: Int, _ now: MonotonicTime) -> Bool {
    hasResponse && bytes > Self.controlBytesMax && now - lastTraffic >= Self.pause
  }

  mutating func record(bytes: Int, from side: Side, now: MonotonicTime) {
    defer { (lastTraffic, exchangeBytes) = (now, exchangeBytes + bytes) }
    let isSmall = bytes <= Self.controlBytesMax
    guard side == .client else {
      return (lastSender, hasResponse) = (.node, hasResponse || !isSmall)
    }
    if isTLS, isSmall, hasResponse, openingFlights < 2, now - lastTraffic < Self.acknowledgementTime
    {
      return
    }
    if followsResponse(bytes, now) { exchangeBytes = 0 }
    if lastSender == .node { openingFlights = max(0, openingFlights - 1) }
    (lastSender, hasResponse) = (.client, false)
  }
}
