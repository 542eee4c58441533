/// How current the responding server's data is (Consul's documentation, "Consistency Modes").
struct ConsulFreshness: Equatable, Sendable {
  /// If the Consul server has not heard from its leader for longer than this, the query is repeated
  /// at Consul's leader.
  static let lastContactMax = Duration.seconds(10)
  /// Stands in for an `X-Consul-LastContact` that is malformed or out of range, so that the
  /// response counts as too old.
  private static let unreadable = Duration.milliseconds(Int64(1) << 40)

  /// Whether the server knows a leader; nil if the response does not say.
  let knowsLeader: Bool?
  /// How long ago the server last heard from its leader; nil if the response does not say.
  let lastContact: Duration?
  /// Whether the agent responded from Consul's streaming backend, which is a local copy of the
  /// data. The agent then does not know Consul's leader, so the headers about the leader are
  /// ignored.
  let isStreamed: Bool

  init(_ response: OutboundResponse) {
    isStreamed = response.fields["x-consul-query-backend"] == "streaming"
    guard !isStreamed else {
      knowsLeader = nil
      lastContact = nil
      return
    }
    knowsLeader = response.fields["x-consul-knownleader"].map { $0 == "true" }
    lastContact = response.fields["x-consul-lastcontact"].map { text in
      guard text.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let number = Int64(text) else {
        return Self.unreadable
      }
      return min(.milliseconds(number), Self.unreadable)
    }
  }

  /// Whether the Consul server has no leader, or has not heard from its leader for more than
  /// `lastContactMax`.
  var isOld: Bool {
    if knowsLeader == false { return true }
    guard let lastContact else { return false }
    return lastContact > Self.lastContactMax
  }

  var reason: String {
    guard knowsLeader != false, let lastContact else { return "the server has no leader" }
    return "the server last heard from its leader \(lastContact.components.seconds) s ago"
  }
}

/// The index for the next query to Consul (Consul's documentation, "Blocking Queries").
struct BlockingQuery {
  /// The index to block on. If nil, the query has no index, and Consul responds at once.
  private(set) var index: UInt64?
  /// The index of the last response. It survives `reset()`, so that `isAfter` can still detect a
  /// decrease.
  private var last: UInt64?

  /// Whether `field`, a response's `X-Consul-Index`, is lower than the previous response's index.
  /// That happens if a snapshot was restored, the catalog was replaced, or another server responds.
  func isAfter(_ field: String?) -> Bool {
    guard let last, let next = field.flatMap({ UInt64($0) }) else { return false }
    return next < last
  }

  /// Updates the index from the `X-Consul-Index` of a response.
  ///
  /// - Returns: whether the next query can block. False if the index is missing or not a number.
  ///   The next query must then wait for the poll interval.
  mutating func receive(_ field: String?) -> Bool {
    guard let field, field.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let next = UInt64(field)
    else {
      index = nil
      return false
    }
    last = next
    if let index, next < index {
      // The index went back, so the next query starts without one.
      self.index = nil
    } else {
      // Send at least 1. Consul does not block on index 0, so the queries would repeat without
      // delay.
      index = max(1, next)
    }
    return true
  }

  /// Forgets the index, because another agent will respond or the last response was lost.
  mutating func reset() {
    index = nil
  }
}
