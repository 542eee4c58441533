import Redirect

/// Finds the instances in Consul that are one Vault node, such as Vault's own registration and a
/// hand-written service definition.
///
/// Instances are grouped by Consul node, port and target, and one of each group is kept. Selection,
/// the status, the metrics and the diagnosis see only that one. These limits are deliberate:
///
/// - Instances with different targets are not merged. The node then counts twice, which can hide a
///   missing node from the alerts.
/// - Nothing is merged if checks decide and `-C` names none. So without probes, `--select check`
///   can choose a standby unless `-C` names the definition's check.
/// - Different nodes that share a target are each listed and counted.
/// - Tags and checks are not combined. The maintenance of a single service counts only on the kept
///   instance. Without probes, `--require-tag` with a tag that only the definition has needs `-C`.
enum Duplicates {
  private struct GroupKey: Hashable {
    let nodeName: String
    let port: Int
    /// Of a node's two targets, either may be the only one that works.
    let target: RedirectTarget?
  }

  /// One instance of each node, in the order of the response.
  ///
  /// - Parameter rules: with `auto` resolved.
  static func removed(from instances: [ServiceEntry], rules: SelectionRules) -> [ServiceEntry] {
    // Any check decides here, and Vault's own passes on standbys too.
    if rules.mode == .check(id: nil) { return instances }

    let groups = Dictionary(grouping: instances.indices) { index in
      let instance = instances[index]
      let target = rules.target.resolve(instance, scheme: rules.scheme).target
      return GroupKey(nodeName: instance.nodeName, port: instance.port, target: target)
    }
    var kept: [Int] = []
    for group in groups.values {
      // Several Vault nodes can register with one agent, each with its own address.
      let addresses = Set(group.map { instances[$0].serviceAddress }).subtracting([""])
      if addresses.count > 1 {
        kept += group
        continue
      }
      let best = group.min { isPreferred(instances[$0], to: instances[$1], rules: rules) }
      if let best { kept.append(best) }
    }
    return kept.sorted().map { instances[$0] }
  }

  /// The first criterion that differs decides.
  private static func isPreferred(
    _ first: ServiceEntry, to second: ServiceEntry, rules: SelectionRules
  ) -> Bool {
    let criteria: [(ServiceEntry) -> Bool] = [
      { rules.requiredTags.allSatisfy($0.tags.contains) },
      { rules.claim(of: $0) == .active },
      { showsRole($0, mode: rules.mode) },
    ]
    for isMet in criteria where isMet(first) != isMet(second) { return isMet(first) }
    return first.modifyIndex > second.modifyIndex
  }

  /// Whether this is the instance that would be marked as active if its node became the leader.
  private static func showsRole(_ instance: ServiceEntry, mode: SelectionMode) -> Bool {
    if case .check(let id?) = mode { return instance.hasCheck(id) }
    return instance.hasVaultsOwnCheck
  }
}
