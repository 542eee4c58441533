import Redirect
import Sys

extension MemberList {
  /// Builds the list from one response of Consul. After a failover, it is normal for two healthy
  /// instances to have the tag `active` (hashicorp/vault#18061). So that all redirectors choose the
  /// same instance, the members are sorted by `Liveness`, then active ones first, then newest
  /// registration first, then by name.
  ///
  /// Known limit: a Consul that was restored from a snapshot lists the original cluster's nodes for
  /// 50 s. We do not filter them out with `/v1/agent/members`, because an agent sees only its own
  /// network segment. That filter could therefore drop every node of a healthy site. Segments are
  /// untested.
  init(_ response: [ServiceEntry], rules: SelectionRules) {
    let rules = rules.resolvingAuto(for: response)
    let instances = Duplicates.removed(from: response, rules: rules)
    let targets = instances.map { rules.target.resolve($0, scheme: rules.scheme) }
    let claims = instances.map(rules.claim)
    let names = instances.map { sanitized($0.nodeName) }
    func precedes(_ first: Int, _ second: Int) -> Bool {
      let isFirstActive = claims[first] == .active
      let isSecondActive = claims[second] == .active
      if isFirstActive != isSecondActive { return isFirstActive }
      if instances[first].modifyIndex != instances[second].modifyIndex {
        return instances[first].modifyIndex > instances[second].modifyIndex
      }
      return names[first] < names[second]
    }
    var links = targets.map { Link.unusable($0.rejection ?? "") }
    var taken: Set<RedirectTarget> = []
    var ranked: [(member: Member, liveness: Liveness)] = []
    self.init(members: [])
    missingCheck = rules.missingCheck(in: response)
    for index in instances.indices.sorted(by: precedes) {
      guard let target = targets[index].target else { continue }
      if taken.contains(target) {
        let fix = rules.target == .service ? "" : "; use --target service"
        links[index] = .unusable("another instance has the same target, \(target.authority)\(fix)")
        continue
      }
      taken.insert(target)
      links[index] = .member(target)
      var member = Member(ActiveNode(target: target, name: names[index]), claim: claims[index])
      member.revision = instances[index].modifyIndex
      member.registeredAddress = instances[index].ipAddress
      ranked.append((member, instances[index].liveness))
    }
    // The sort is stable, so members of equal liveness keep the order of `precedes`.
    members = ranked.sorted { $0.liveness < $1.liveness }.map(\.member)
    let vaultRegistersItself = instances.contains(where: \.hasVaultsOwnCheck)
    entries = instances.enumerated().map { index, instance in
      Entry(
        name: names[index], target: targets[index].target, role: rules.role(of: instance),
        checks: instance.checksSummary, link: links[index],
        missingTag: rules.tagMissingAsLeader(of: instance),
        missingCheck: rules.missingCheck(of: instance),
        lacksVaultsOwnCheck: vaultRegistersItself && !instance.hasVaultsOwnCheck)
    }
  }
}

/// How likely an instance is to be running, judging by its checks; the best case is first. Only the
/// start of a long member list is probed. So dead instances must sort last, or they could displace
/// a new leader that Consul does not yet mark as active.
private enum Liveness: Comparable {
  case passing
  /// The instance has no check, or only checks with the status `warning`.
  case unknown
  /// Some checks pass and others are critical, as when the agent runs and Vault has only just been
  /// unsealed.
  case partlyCritical
  case critical
}

extension ServiceEntry {
  fileprivate var liveness: Liveness {
    let hasPassing = checks.contains { $0.status == "passing" }
    let hasCritical = checks.contains { $0.status == "critical" }
    if hasCritical { return hasPassing ? .partlyCritical : .critical }
    return hasPassing ? .passing : .unknown
  }

  func hasCheck(_ id: String) -> Bool { checks.contains { $0.id == id } }

  var hasVaultsOwnCheck: Bool {
    checks.contains { $0.id.hasSuffix(SelectionRules.vaultCheckSuffix) }
  }

  /// The service's address if it is an IP address, or else the Consul node's.
  fileprivate var ipAddress: SocketAddress? {
    guard let port = UInt16(exactly: port) else { return nil }
    return [serviceAddress, nodeAddress].lazy.compactMap {
      SocketAddress(numeric: $0.clipped(to: 64), port: port)
    }.first
  }

  /// How many checks pass, or the names of those that do not.
  fileprivate var checksSummary: String {
    let failing = checks.filter { $0.status != "passing" }.prefix(10)
    guard !failing.isEmpty else { return "\(checks.count) passing" }
    return sanitized(failing.map { "\($0.id) \($0.status)" }.joined(separator: ", "))
  }
}

extension SelectionRules {
  /// Returns these rules with the mode `auto` replaced by `tag` or `check`, for the whole response.
  /// `--checkid service:vault` also becomes `tag` if no instance has that check. That ID is the
  /// default of the Python redirector, which selected by tag regardless.
  func resolvingAuto(for entries: [ServiceEntry]) -> SelectionRules {
    var rules = self
    let oldDefault = Self.oldDefaultCheck
    if mode == .check(id: oldDefault), !entries.contains(where: { $0.hasCheck(oldDefault) }) {
      rules.mode = .tag
    }
    guard case .auto(let id) = mode else { return rules }
    let vaultTags = Self.vaultTags.union([activeTag])
    // Select by tag if Vault itself has registered tags or a check. Vault's check passes on
    // standbys too, so selecting by check could choose a standby.
    let isByTag = entries.contains { entry in
      !vaultTags.isDisjoint(with: entry.tags) || entry.hasVaultsOwnCheck
    }
    rules.mode = isByTag ? .tag : .check(id: id)
    return rules
  }

  fileprivate func missingCheck(in entries: [ServiceEntry]) -> String? {
    guard case .check(let id?) = mode, id != Self.oldDefaultCheck else { return nil }
    return entries.contains { $0.hasCheck(id) } ? nil : sanitized(id)
  }

  fileprivate func missingCheck(of entry: ServiceEntry) -> String? {
    guard case .check(let id?) = mode, !entry.hasCheck(id) else { return nil }
    return id
  }

  fileprivate func tagMissingAsLeader(of entry: ServiceEntry) -> String? {
    let tagsAsLeader = entry.tags + ["active", activeTag]
    return requiredTags.first { !tagsAsLeader.contains($0) }
  }

  func claim(of entry: ServiceEntry) -> Claim {
    if let missing = requiredTags.first(where: { !entry.tags.contains($0) }) {
      return .excluded(Rejection(.requiredTag, "it has no tag \(missing)"))
    }
    if let check = entry.checks.first(where: { $0.status == "critical" && $0.isMaintenance }) {
      return .excluded(Rejection(.maintenance, "check \(sanitized(check.id)) is critical"))
    }
    // Test the checks before the tag, because a node that has died keeps its active tag.
    if let check = entry.checks.first(where: { $0.status == "critical" }) {
      return .unhealthy("check \(sanitized(check.id)) is critical")
    }
    if let missing = missingMark(of: entry) { return .standby(missing) }
    return .active
  }

  /// Why the tag or the check does not mark the instance as active; nil if it does.
  private func missingMark(of entry: ServiceEntry) -> String? {
    guard case .check(let id) = mode else {
      return entry.tags.contains(activeTag) ? nil : "it has no tag \(activeTag)"
    }
    if let id {
      guard let check = entry.checks.first(where: { $0.id == id }) else {
        return "it has no check \(id)"
      }
      return check.status == "passing" ? nil : "check \(id) is \(sanitized(check.status))"
    }
    let own = entry.checks.filter { !$0.serviceID.isEmpty }
    guard !own.isEmpty else { return "the service has no check" }
    return own.first { $0.status != "passing" }.map {
      "check \(sanitized($0.id)) is \(sanitized($0.status))"
    }
  }

  fileprivate func role(of entry: ServiceEntry) -> NodeState {
    if entry.checks.contains(where: { $0.status == "critical" }) {
      let isSealed = entry.checks.contains { $0.output.contains("Vault Sealed") }
      return isSealed ? .sealed : .critical
    }
    if missingMark(of: entry) == nil { return .active }
    if case .check = mode { return .standby }
    return [.performanceStandby, .standby].first { entry.tags.contains($0.rawValue) } ?? .unknown
  }
}

extension ServiceEntry.Check {
  /// Whether `consul maint` or the agent's API has registered this check (Consul's documentation,
  /// "Maintenance Mode").
  fileprivate var isMaintenance: Bool {
    id == "_node_maintenance" || id.hasPrefix("_service_maintenance:")
  }
}
