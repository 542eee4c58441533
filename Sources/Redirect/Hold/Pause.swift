import Sys

/// `POST /pause`: the active node is about to stop, so it counts as suspect.
package struct Pause: Sendable {
  package enum Result: Equatable, Sendable {
    case started
    /// The running pause is not extended.
    case alreadyPaused
    case tooSoon
    case noActiveNode
  }

  /// The longest pause. A pause normally ends when the active node changes, but even a successful
  /// step-down can leave the same node active.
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

  /// Ends the pause, and refuses the next one for as long as this one lasted. Repeated pauses thus
  /// hold clients for at most half of the time. A pause counts as at most `timeMax`, even if the
  /// process was frozen and ends it late.
  mutating func end(now: MonotonicTime) {
    guard let start = startedAt else { return }
    let end = min(now, start + Self.timeMax)
    nextAllowed = end + (end - start)
    startedAt = nil
  }
}
