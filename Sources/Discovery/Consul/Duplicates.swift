import Redirect

/// Finds the instances in Consul that are one Vault node, such as Vault's own registration and a
/// hand-written service definition.
///
/// Instances are grouped by Consul node, port and target, and one instance of each group is kept.
/// Selection, the status, the metrics and the diagnosis see only the kept instance. These limits
/// are deliberate:
///
/// - Instances with different targets are not merged. The node then counts twice, which can hide a
///   missing node from the alerts.
/// - Nothing is merged if checks mark the active node and `--checkid` is not set. Without probes,
///   `--select check` can then choose a standby. To prevent that, set `--checkid` to the
///   hand-written definition's check.
/// - Different nodes that share a target are each listed and counted.
/// - Tags and checks are not combined. So maintenance of a service counts only on the kept
///   instance. If probes are off and only the hand-written definition has a tag in `--require-tag`,
///   the operator must also set `--checkid`.
enum Duplicates {
  private struct GroupKey: Hashable {
    let nodeName: String
    let port: Int
    /// Instances with different targets stay apart, because only one of the targets may work.
    let target: RedirectTarget?
  }

  /// One instance of each node, in the order of the response.
  ///
  /// - Parameter rules: the result of `resolvingAuto`.
  static func removed(from instances: [ServiceEntry], rules: SelectionRules) -> [ServiceEntry] {
    // Without a check ID, nothing is merged: any instance whose checks pass counts as active, and
    // the check that Vault registers passes on standbys too.
    if rules.mode == .check(id: nil) { return instances }

    let groups = Dictionary(grouping: instances.indices) { index in
      let instance = instances[index]
      let target = rules.target.resolve(instance, scheme: rules.scheme).target
      return GroupKey(nodeName: instance.nodeName, port: instance.port, target: target)
    }
    var kept: [Int] = []
    for group in groups.values {
      // Different service addresses mean that several Vault nodes share one agent, so keep them
      // all.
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

  /// Whether to keep `first` rather than `second`. The first criterion that only one of them meets
  /// decides. In a tie, the newer registration wins.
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
