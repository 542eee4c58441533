import Sys

/// `POST /pause`: the active node is about to stop, so it counts as suspect.
package struct Pause: Sendable {
  package enum Result: Equatable, Sendable {
    case started
    /// It is not extended.
    case alreadyPaused
    case tooSoon
    case noActiveNode
  }

  /// A step-down can succeed and still leave the node active.
  static let timeMax = Duration.seconds(5)

  private var startedAt: MonotonicTime?
  private var nextAllowed = MonotonicTime.zero

  var isActive: Bool { startedAt != nil }
  var deadline: MonotonicTime? { startedAt.map { $0 + Self.timeMax } }

  mutating func start(now: MonotonicTime) -> Result {
    if isActive { return .alreadyPaused }
    if now < nextAllowed { return .tooSoon }
    startedAt = now
    return .started
  }

  /// The next pause has to wait for as long as this one has lasted, so that repeated calls hold
  /// clients for half of the time at most. A pause never counts for longer than `timeMax`, however
  /// late a frozen process ends it.
  mutating func end(now: MonotonicTime) {
    guard let start = startedAt else { return }
    let end = min(now, start + Self.timeMax)
    nextAllowed = end + (end - start)
    startedAt = nil
  }
}
