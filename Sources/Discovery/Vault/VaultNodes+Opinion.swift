import Redirect
import Sys

// What the nodes' answers mean together.
extension Prober {
  /// A node is lost after this many silences that count.
  private static let silencesMax = 2

  /// What the node with this target says, judged together with the other nodes' answers.
  func opinion(of target: RedirectTarget) -> Selection.Opinion {
    // No node is believed before its own answer.
    guard let node = nodes.first(where: { $0.node.target == target }) else { return .unheard }
    return switch node.word {
    case .unheard: .unheard
    case .active: .active
    case .overdue: .overdue
    case .inactive: .denied
    case .unclear: .unclear
    case .silent(_, times: 0): .silent
    case .silent(_, let times):
      times >= Self.silencesMax || answers(since: node.silentSince).contains(.strayedStandby)
        ? .lost : .silent
    }
  }

  /// What nodes answer that have answered a question asked since then.
  func answers(since time: MonotonicTime) -> [HealthState] {
    nodes.filter { $0.answeredAt >= time }.map(\.word.state).filter(\.isAnswer)
  }

  /// Whether any node answers as Vault: the network works.
  var isHeard: Bool { nodes.contains { $0.word.state.isAnswer } }

  /// Why no node answers.
  var silence: String {
    nodes.map { "\($0.node.target.authority) \($0.word.state.text)" }.joined(separator: "; ")
  }
}
