package import Sys

/// What a new request or connection needs to know: where to go, or why to wait.
package enum Destination: Equatable, Sendable {
  case active(ActiveNode)
  /// A probe of the node is overdue, or it is paused. Clients wait if they may, and otherwise go
  /// there.
  case suspect(ActiveNode)
  /// With the time at which the lost node was last known to be active; nil if there was none.
  case missing(lastActive: MonotonicTime?)

  package var node: ActiveNode? {
    switch self {
    case .active(let node), .suspect(let node): node
    case .missing: nil
    }
  }

  package var isSuspect: Bool { if case .suspect = self { true } else { false } }
}
