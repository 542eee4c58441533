package import Sys

/// Gauges of what is open now, and counters since the start.
package struct Traffic: Equatable, Sendable {
  package var connections = 0
  /// Requests that are waiting for an active node.
  package var heldRequests = 0
  package var requests: UInt64 = 0
  /// Responses with status 307.
  package var redirects: UInt64 = 0
  /// Responses with status 508: requests that a redirect has led back here.
  package var loops: UInt64 = 0
  /// Completed TLS handshakes.
  package var handshakes: UInt64 = 0
  /// Connections closed under overload before their TLS handshake finished.
  package var shed: UInt64 = 0
  package var droppedLogLines: UInt64 = 0

  /// Nil without a passthrough port.
  package var passthrough: Passthrough?

  package struct Passthrough: Equatable, Sendable {
    /// The connections that are open now. `held` counts those that wait for an active node.
    package let connections: Int
    package let held: Int
    package let limit: Int
    /// The connections accepted since startup. `unserved` counts those that were closed because no
    /// active node was reachable, `--hold-max` was reached, or they looped back here.
    package let accepted: UInt64
    package let unserved: UInt64

    package init(connections: Int, held: Int, limit: Int, accepted: UInt64, unserved: UInt64) {
      self.connections = connections
      self.held = held
      self.limit = limit
      self.accepted = accepted
      self.unserved = unserved
    }
  }

  package init() {}
}

/// The traffic of the last minute, which one thread samples once a second.
package struct TrafficHistory: Sendable {
  private static let span: Duration = .seconds(60)

  /// The samples, oldest first. There is always at least one.
  private var samples: [(time: MonotonicTime, traffic: Traffic)]

  package init(since start: MonotonicTime) {
    samples = [(start, Traffic())]
  }

  /// Adds a sample and discards those older than a minute. `now` must not go back.
  package mutating func add(_ traffic: Traffic, at now: MonotonicTime) {
    samples.append((now, traffic))
    let old = samples.prefix { now - $0.time > Self.span }
    samples.removeFirst(old.count)
  }

  package var latest: Traffic { samples[samples.count - 1].traffic }

  /// The average rate of a counter over the last minute, or since the start.
  package func perSecond(_ count: (Traffic) -> UInt64) -> Double {
    let time = samples[samples.count - 1].time - samples[0].time
    guard time > .zero else { return 0 }
    return Double(count(latest) - count(samples[0].traffic)) / time.decimalSeconds
  }
}
