package import Sys

/// What clients were served since the start, and what they have open now.
package struct Traffic: Equatable, Sendable {
  /// Connections that are open now.
  package var connections = 0
  /// Requests that wait for an active node now.
  package var heldRequests = 0
  /// Answers of any status since the start.
  package var requests: UInt64 = 0
  /// Answers with 307 since the start.
  package var redirects: UInt64 = 0
  /// Answers with 508 since the start: requests that a redirect has led back here.
  package var loops: UInt64 = 0
  /// Completed TLS handshakes since the start.
  package var handshakes: UInt64 = 0
  /// Connections that overload has kept from finishing their TLS handshake, since the start.
  package var shed: UInt64 = 0
  /// Lines of the log that were lost since the start.
  package var lostLines: UInt64 = 0

  /// Nil without a passthrough port.
  package var passthrough: Passthrough?

  package struct Passthrough: Equatable, Sendable {
    /// Open now, and of these the ones that wait for an active node.
    package let connections: Int
    package let held: Int
    package let limit: Int
    /// Since the start: all connections, and those that were closed without reaching a node.
    package let accepted: UInt64
    package let unserved: UInt64

    package init(connections: Int, held: Int, limit: Int, accepted: UInt64, unserved: UInt64) {
      (self.connections, self.held, self.limit) = (connections, held, limit)
      (self.accepted, self.unserved) = (accepted, unserved)
    }
  }

  /// Nothing yet.
  package init() {}
}

/// The traffic of the last minute, of which one thread takes a sample once a second.
package struct TrafficHistory: Sendable {
  private static let span: Duration = .seconds(60)

  /// Never empty, the newest last.
  private var samples: [(time: MonotonicTime, traffic: Traffic)]

  /// Begins without traffic at `start`.
  package init(since start: MonotonicTime) {
    samples = [(start, Traffic())]
  }

  /// Adds a sample, and forgets those that no rate needs any more. `now` never goes back.
  package mutating func add(_ traffic: Traffic, at now: MonotonicTime) {
    samples.append((now, traffic))
    let old = samples.prefix { now - $0.time > Self.span }
    samples.removeFirst(old.count)
  }

  /// The newest sample.
  package var latest: Traffic { samples[samples.count - 1].traffic }

  /// How much a count rose in each second, on average over the last minute, or since the start.
  package func perSecond(_ count: (Traffic) -> UInt64) -> Double {
    let time = samples[samples.count - 1].time - samples[0].time
    guard time > .zero else { return 0 }
    return Double(count(latest) - count(samples[0].traffic)) / time.decimalSeconds
  }
}
