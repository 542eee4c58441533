import Sys

/// Decides which connection is closed for a new one at the connection limit.
struct EvictionPolicy {
  /// How long the handshake queue must have been congested before handshakes are evicted from it.
  /// Shorter congestion may be a burst that can be served in full. Waiting longer would not help,
  /// because Go clients give up on a handshake after ten seconds.
  static let congestionMax: Duration = .seconds(10)

  enum Decision {
    /// Close the queued handshake that is least likely to be served.
    case queuedHandshake
    /// Close the connection that has been idle or stalled for longest.
    case stalledConnection
    /// New connections wait in the kernel's backlog until a slot is free.
    case wait
  }

  let grace: Duration

  /// - Parameters:
  ///   - congestedFor: nil if the handshake queue is not congested, or has nothing to evict.
  ///   - stalledFor: the longest time that a connection has made no progress; nil if no connection
  ///     is waiting for its client.
  func decide(congestedFor: Duration?, stalledFor: Duration?) -> Decision {
    if let congestedFor, congestedFor >= Self.congestionMax { return .queuedHandshake }
    if let stalledFor, stalledFor >= grace { return .stalledConnection }
    return .wait
  }
}
