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
  /// What keeps clients from its target, whichever node responds there.
  private let targetRejection: Rejection?

  /// What the node reports if it is probed, else what the registry says.
  var state: NodeState { node?.state?.reported ?? entry?.role ?? .unknown }

  func report(areProbesOn: Bool) -> NodeReport {
    NodeReport(
      name: name, address: address ?? "", state: state, reason: rejection?.text,
      fault: rejection?.fault, exclusion: exclusion(areProbesOn: areProbesOn),
      certificates: node?.watchedCertificates ?? [])
  }

  /// The first cause for which it would get no client as the leader.
  ///
  /// This is a forecast for the gauge `excluded_nodes` and the diagnosis, and changes no selection.
  /// The alerts do not count such a node. Instances that merely share a target are not excluded,
  /// nor is a node in maintenance, which the alerts leave out as `critical`.
  ///
  /// The diagnosis warns of a standby only for its address. Healthy sites have a missing tag for a
  /// secondary cluster and a missing check for a second registration, and another cluster has its
  /// own warning.
  private func exclusion(areProbesOn: Bool) -> NodeExclusion? {
    if let tag = entry?.missingTag { return .missingTag(tag) }
    if let targetRejection {
      switch targetRejection.reason {
      case .forbidden, .address:
        return .address(reason: targetRejection.text, fault: targetRejection.fault)
      case .cluster: return .otherCluster(reason: targetRejection.text)
      default: break
      }
    }
    // Probes find a leader that Consul does not mark.
    guard !areProbesOn, let entry else { return nil }
    if let id = entry.missingCheck { return .missingCheck(id) }
    // A role is unknown only where the tag decides.
    if entry.role == .unknown, entry.lacksVaultsOwnCheck { return .missingRegistration }
    return nil
  }

  /// The nodes in the registry's order, and then those that it does not list.
  static func all(_ selection: Selection, _ list: MemberList?) -> [NodeView] {
    let nodes = Dictionary(selection.nodes.map { ($0.target, $0) }) { first, _ in first }
    var rest = nodes
    func view(_ name: String, _ entry: MemberList.Entry?, _ node: Node) -> NodeView {
      NodeView(
        name: name, address: node.target.authority, entry: entry, node: node,
        rejection: selection.rejection(of: node), targetRejection: node.claim.exclusion)
    }
    func view(ofUnusable entry: MemberList.Entry, _ rejection: Rejection) -> NodeView {
      // Sharing a target is no fault by itself: the target may be a load balancer.
      let targetRejection: Rejection? =
        if let shared = entry.target { nodes[shared]?.claim.exclusion } else { rejection }
      return NodeView(
        name: entry.name, address: entry.target?.authority, entry: entry, node: nil,
        rejection: rejection, targetRejection: targetRejection)
    }
    let listed = (list?.entries ?? []).compactMap { entry in
      switch entry.link {
      case .member(let target): rest.removeValue(forKey: target).map { view(entry.name, entry, $0) }
      case .unusable(let reason): view(ofUnusable: entry, Rejection(.address, reason))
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
