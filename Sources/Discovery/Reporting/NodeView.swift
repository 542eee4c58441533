import Redirect

/// One node as operators see it: in health, on the status page, in the log and in `--print-target`.
struct NodeView {
  let name: String
  /// `host:port`; nil if there is no usable address.
  let address: String?
  /// The registry's view; nil if it does not list the node, or there is none.
  let entry: MemberList.Entry?
  /// Nil for an entry that is no member.
  let node: Node?
  let rejection: Rejection?

  /// What the node reports if it is probed, else what the registry says.
  var state: NodeState { node?.state?.reported ?? entry?.role ?? .unknown }

  var report: NodeReport {
    NodeReport(
      name: name, address: address ?? "", state: state, reason: rejection?.text,
      fault: rejection?.fault, certificates: node?.watchedCertificates ?? [])
  }

  /// The nodes in the registry's order, and then those that it does not list.
  static func all(_ selection: Selection, _ list: MemberList?) -> [NodeView] {
    var rest = Dictionary(selection.nodes.map { ($0.target, $0) }) { first, _ in first }
    func view(_ name: String, _ entry: MemberList.Entry?, _ node: Node) -> NodeView {
      NodeView(
        name: name, address: node.target.authority, entry: entry, node: node,
        rejection: selection.rejection(of: node))
    }
    let listed = (list?.entries ?? []).compactMap { entry in
      switch entry.link {
      case .member(let target): rest.removeValue(forKey: target).map { view(entry.name, entry, $0) }
      case .unusable(let reason):
        NodeView(
          name: entry.name, address: entry.address, entry: entry, node: nil,
          rejection: Rejection(.address, reason))
      }
    }
    return listed
      + selection.nodes.filter { rest[$0.target] != nil }.map { view($0.node.name, nil, $0) }
  }

  /// Why none of these nodes is the target.
  static func summary(_ views: [NodeView]) -> String {
    let causes = views.map { view in
      guard let rejection = view.rejection, !rejection.reason.isRoutine else {
        return "\(view.name) is \(view.node?.state?.text ?? view.state.rawValue)"
      }
      let state = "\(view.state.rawValue): "
      return "\(view.name) is " + (rejection.text.hasPrefix(state) ? "" : state) + rejection.text
    }
    let isSealed = !views.isEmpty && views.allSatisfy { $0.state == .sealed }
    if isSealed { return "all nodes are sealed: " + abridged(causes) }
    if views.contains(where: { $0.state == .active }) { return abridged(causes) }
    return "no node is active: " + abridged(causes)
  }
}
