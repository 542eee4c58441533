import Redirect
import Sys

/// One instance from Consul's answer, judged by the selection rules.
struct RegisteredNode: Equatable, Sendable {
  /// Printable ASCII.
  let name: String
  /// Where clients would be sent; nil if the address is not usable.
  let target: RedirectTarget?
  /// The service's address, or else the node's.
  let address: String
  /// By Consul's tags and checks.
  let role: NodeState
  let modifyIndex: UInt64
  fileprivate(set) var checks: [ServiceEntry.Check]
  let registration: Registration

  /// Nil if the address is not usable.
  var node: ActiveNode? { target.map { ActiveNode(target: $0, name: name) } }

  /// Smaller is better. The name decides a tie, so that all redirectors agree.
  fileprivate var rank: (Int, UInt64, String) {
    (registration == .active ? 0 : 1, UInt64.max - modifyIndex, name)
  }
}

/// The nodes in one answer of Consul's, and how each is registered.
struct Catalogue: Equatable, Sendable {
  /// In Consul's order.
  let nodes: [RegisteredNode]
  let completeness: Completeness

  /// Whether a node is registered as the active one.
  var namesActive: Bool { nodes.contains { $0.registration == .active } }

  /// The nodes with a usable address, sorted: registered as active first, then the newest
  /// registration. Of several nodes with the same target only the first is in the list.
  let distinct: [RegisteredNode]

  /// The nodes that may be asked for their own state.
  var askable: [NodePlace] {
    distinct.compactMap { registered in
      if case .barred = registered.registration { return nil }
      // Places outlive their answer, and no host is longer (RFC 1035 §2.3.4).
      let address = registered.address.clipped(to: 255)
      return registered.node.map {
        NodePlace($0, .known(NodeEndpoint($0.target, registered: address)))
      }
    }
  }

  /// Each target's index in `distinct`, since an answer may have a thousand nodes.
  private let places: [RedirectTarget: Int]

  /// How a node is registered; nil if the answer does not list it.
  func registration(of target: RedirectTarget) -> Registration? {
    places[target].map { distinct[$0].registration }
  }

  init(
    _ entries: [ServiceEntry], rules: SelectionRules, completeness: Completeness = .complete
  ) {
    let rules = rules.settled(for: entries)
    self.init(entries.map { rules.read($0) }, completeness)
  }

  /// This answer, with an older answer's entries for the nodes that it does not list. Both together
  /// have no more entries than one answer may have, and of older ones only what can be short is
  /// kept, or incomplete answers could fill the memory.
  func completed(by older: Catalogue) -> Catalogue {
    let named = Set(nodes.compactMap(\.target))
    var rest = older.nodes.filter { node in
      // No host is longer (RFC 1035 §2.3.4).
      node.address.utf8.count <= 255 && node.target.map { !named.contains($0) } ?? false
    }
    for index in rest.indices { rest[index].checks = [] }
    return Catalogue(Array((nodes + rest).prefix(ServiceEntry.instancesMax)), completeness)
  }

  private init(_ nodes: [RegisteredNode], _ completeness: Completeness) {
    self.nodes = nodes
    self.completeness = completeness
    var places: [RedirectTarget: Int] = [:]
    var distinct: [RegisteredNode] = []
    for node in nodes.sorted(by: { $0.rank < $1.rank }) {
      guard let target = node.target, places[target] == nil else { continue }
      places[target] = distinct.count
      distinct.append(node)
    }
    (self.places, self.distinct) = (places, distinct)
  }
}

// How the rules judge one instance.
extension SelectionRules {
  /// The rules for one answer, in which the tag or the check takes the place of `auto`: whichever
  /// decides is the same for all of its instances.
  fileprivate func settled(for entries: [ServiceEntry]) -> SelectionRules {
    var rules = self
    // Version 0.2.0 had this default for --checkid, but went by the tag.
    let oldDefault = "service:vault"
    if mode == .check(id: oldDefault),
      !entries.contains(where: { $0.checks.contains { $0.id == oldDefault } })
    {
      rules.mode = .tag
    }
    guard case .auto(let id) = mode else { return rules }
    let vaultTags = Self.vaultTags.union([activeTag])
    // Vault's own check passes on standbys, too. If only its tags are missing, deciding by check
    // could choose a standby.
    let isByTag = entries.contains { entry in
      !vaultTags.isDisjoint(with: entry.tags)
        || entry.checks.contains { $0.id.hasSuffix(Self.vaultCheckSuffix) }
    }
    rules.mode = isByTag ? .tag : .check(id: id)
    return rules
  }

  fileprivate func read(_ entry: ServiceEntry) -> RegisteredNode {
    let (target, unusable) = self.target.resolve(entry, scheme: scheme)
    return RegisteredNode(
      name: sanitized(entry.nodeName), target: target,
      address: TargetRule.service.address(of: entry).host, role: role(of: entry),
      modifyIndex: entry.modifyIndex, checks: entry.checks,
      registration: registration(of: entry, unusable: unusable))
  }

  private func registration(of entry: ServiceEntry, unusable: String?) -> Registration {
    if let unusable { return .barred(Rejection(.address, unusable)) }
    if let missing = requiredTags.first(where: { !entry.tags.contains($0) }) {
      return .barred(Rejection(.requiredTag, "it has no tag \(missing)"))
    }
    if let check = entry.checks.first(where: { $0.status == "critical" && $0.isMaintenance }) {
      return .barred(Rejection(.maintenance, "check \(sanitized(check.id)) is critical"))
    }
    // Before the tag, because a node that has died keeps it.
    if let check = entry.checks.first(where: { $0.status == "critical" }) {
      return .critical("check \(sanitized(check.id)) is critical")
    }
    if let missing = missingMark(of: entry) { return .inactive(missing) }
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

  private func role(of entry: ServiceEntry) -> NodeState {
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
