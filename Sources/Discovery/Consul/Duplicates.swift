import Redirect

/// Removes duplicates if Consul lists one Vault node twice. Typically, Vault registers itself, and
/// the operator has also written a service definition by hand.
///
/// Instances with the same Consul node, port and redirect URL are duplicates, unless their service
/// addresses differ. Only one of them is kept for selection, the status, the metrics and the
/// diagnosis.
///
/// Known limits:
/// - A node that is listed with two redirect URLs counts twice. That can hide a missing node from
///   the alerts.
/// - If selection is by check and `--checkid` is not set, no duplicate is removed. Without probes,
///   `--select check` can then choose a standby. The remedy is to set `--checkid` to the
///   hand-written check.
/// - Different nodes that share a redirect URL are each listed and counted.
/// - The removed instance's tags and checks are ignored, even its maintenance mode. Suppose that
///   only the hand-written instance has the tags of `--require-tag`. Vault's own instance is then
///   removed, and its `active` tag is lost. The operator then needs probes or `--checkid`.
enum Duplicates {
  private struct GroupKey: Hashable {
    let nodeName: String
    let port: Int
    /// Instances with different redirect URLs are both kept, because one URL may not work.
    let target: RedirectTarget?
  }

  /// One instance of each node, in the order of the response.
  ///
  /// - Parameter rules: the result of `resolvingAuto`.
  static func removed(from instances: [ServiceEntry], rules: SelectionRules) -> [ServiceEntry] {
    // Without a check ID, keep the duplicates, because the checks do not show which instance to
    // keep: any instance whose checks pass counts as active, even Vault's own instance on a
    // standby.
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
