import Redirect

/// One node as the health response, the status page, the log and `--print-target` show it.
///
/// Like the rest of this folder, it only reports what discovery has decided. The daemon reports
/// through `Publisher`, and the one-shot commands through `discoverNodes`.
struct NodeView {
  let name: String
  /// `host:port`; nil if there is no usable address.
  let address: String?
  /// The node's entry in Consul's list; nil if Consul does not list the node, or is not used.
  let entry: MemberList.Entry?
  /// The node as `Selection` sees it. Nil if Consul's entry has no usable address, or if another
  /// entry has the same redirect URL and is used instead.
  let node: Node?
  let rejection: Rejection?
  /// Why clients may not be sent to this node's redirect URL, whichever node responds there; nil if
  /// they may.
  private let targetRejection: Rejection?

  /// What the node reports if it is probed, else what Consul says.
  var state: NodeState { node?.state?.reported ?? entry?.role ?? .unknown }

  func report(areProbesOn: Bool) -> NodeReport {
    NodeReport(
      name: name, address: address ?? "", state: state, reason: rejection?.text,
      fault: rejection?.fault, exclusion: exclusion(areProbesOn: areProbesOn),
      certificates: node?.watchedCertificates ?? [])
  }

  /// Why this node would get no clients even as the leader; nil if no such cause is known. The
  /// result does not affect selection, and is only reported:
  ///
  /// - The gauge `excluded_nodes` includes the node, so that alerts do not count it as usable.
  /// - The diagnosis warns of an excluded standby only if the cause is its address, because a
  ///   missing tag or check can be normal, as in a secondary cluster or a node's second
  ///   registration. A node of another cluster gets a separate warning.
  ///
  /// Sharing a redirect URL does not count as a cause. Nor does maintenance: the alerts already
  /// leave out a node in maintenance, because its state is `critical`.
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
    // The remaining causes apply only if probes are off. Probes find a leader even if Consul does
    // not mark it as active.
    guard !areProbesOn, let entry else { return nil }
    if let id = entry.missingCheck { return .missingCheck(id) }
    // The role `.unknown` means that selection is by tag, and this instance has no active or
    // standby tag.
    if entry.role == .unknown, entry.lacksVaultsOwnCheck { return .missingRegistration }
    return nil
  }

  /// The nodes in Consul's order, and then the nodes that Consul does not list.
  static func all(_ selection: Selection, _ list: MemberList?) -> [NodeView] {
    let nodes = Dictionary(selection.nodes.map { ($0.target, $0) }) { first, _ in first }
    var rest = nodes
    func view(_ name: String, _ entry: MemberList.Entry?, _ node: Node) -> NodeView {
      NodeView(
        name: name, address: node.target.authority, entry: entry, node: node,
        rejection: selection.rejection(of: node), targetRejection: node.claim.exclusion)
    }
    func view(ofUnusable entry: MemberList.Entry, _ rejection: Rejection) -> NodeView {
      // Several entries may share a redirect URL, such as a load balancer's. Sharing alone is no
      // fault, so set `targetRejection` only if that URL itself is excluded.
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
