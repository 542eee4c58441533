import Sys

/// Decides which connection is closed for a new one at the connection limit.
struct EvictionPolicy {
  /// Queued handshakes are evicted only after congestion has lasted this long. Shorter congestion
  /// may be a burst that can be served in full. Go clients give up on a handshake after ten
  /// seconds, so older handshakes are lost anyway.
  static let congestionMax: Duration = .seconds(10)

  enum Decision {
    /// Shed `HandshakeQueue.leastPromising`.
    case queuedHandshake
    /// Close the connection that has been idle or stalled for longest.
    case stalledConnection
    /// New connections wait in the kernel's backlog until a slot is free.
    case wait
  }

  let grace: Duration

  /// - Parameters:
  ///   - congestedFor: nil if the handshake queue is not congested, or has nothing to shed.
  ///   - stalledFor: the longest time that a connection has made no progress; nil if every
  ///     connection is queued, held or has input.
  func decide(congestedFor: Duration?, stalledFor: Duration?) -> Decision {
    if let congestedFor, congestedFor >= Self.congestionMax { return .queuedHandshake }
    if let stalledFor, stalledFor >= grace { return .stalledConnection }
    return .wait
  }
}
