import Redirect
import Sys

/// Turns URLs into members. A name with several addresses (a headless service, Consul's DNS) stands
/// for a node at each address, and any other name for one node.
struct NameTable {
  private(set) var names: [ResolvedName] = []
  private let template: TargetTemplate?
  private let context: SourceContext
  /// Where the last probe failed, except at the current target.
  private var failing: Set<NodeEndpoint> = []

  init(_ addresses: [VaultAddress], template: TargetTemplate?, _ context: SourceContext) {
    self.template = template
    self.context = context
    replace(addresses.map(\.target))
  }

  /// Sets the URLs. Those that stay keep their addresses, and new ones start with those in `known`.
  mutating func replace(_ urls: [RedirectTarget], known: [ResolvedName] = []) {
    names = urls.map { url in
      names.first { $0.url == url }
        ?? ResolvedName(
          url, wantsNames: template?.usesNode == true, known: known.first { $0.url == url })
    }
  }

  /// The known addresses still work here after a failed lookup, but clients resolve the name
  /// themselves.
  var warning: String? {
    names.lazy.compactMap(\.failure).first.map {
      sanitized("clients may not be able to resolve \($0)")
    }
  }

  /// Every name has been resolved, or has failed to.
  var isComplete: Bool { names.allSatisfy(\.isComplete) }

  var nextAt: MonotonicTime? {
    names.compactMap { $0.query == nil ? nil : $0.schedule.dueAt }.min()
  }

  /// The lookups that are due. The caller passes each result to `take`.
  mutating func due(now: MonotonicTime) -> [DNSQuery] {
    names.indices.compactMap { index in
      guard let query = names[index].query, let time = names[index].schedule.dueAt, time <= now
      else { return nil }
      names[index].schedule = .running(again: false)
      return query
    }
  }

  mutating func resolveAgain(now: MonotonicTime) {
    for index in names.indices { names[index].schedule.hurry(to: now) }
  }

  /// - Returns: whether the lookup was one of this table's.
  mutating func take(_ result: DNSResult, of query: DNSQuery, now: MonotonicTime) -> Bool {
    // Two ports of one host share a lookup.
    let indices = names.indices.filter { names[$0].query == query }
    guard let first = indices.first else { return false }
    let old = names[first]
    for index in indices { names[index].take(result, now: now, random: context.random()) }
    log(from: old, to: names[first])
    for endpoint in failing { forget(endpoint) }
    failing.formIntersection(members.compactMap(\.knownEndpoint))
    return true
  }

  /// - Returns: whether the members have changed.
  mutating func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> Bool {
    let indices = names.indices.filter { names[$0].url == probe.endpoint.target }
    let hasFailed = !probe.report.state.isReported && !probe.report.state.isTurnedAway
    // The node may have a new address, or the active one may be at an address not yet known.
    if hasFailed || probe.current == nil {
      for index in indices { names[index].resolveSoon(now: now) }
    }
    // The current target is probed in any case, and may respond again.
    guard hasFailed, probe.endpoint != probe.current, !indices.isEmpty else {
      failing.remove(probe.endpoint)
      return false
    }
    failing.insert(probe.endpoint)
    return forget(probe.endpoint)
  }

  /// An address that has left DNS and has stopped responding may go to another cluster's node next.
  @discardableResult
  private mutating func forget(_ endpoint: NodeEndpoint) -> Bool {
    guard let index = names.firstIndex(where: { $0.url == endpoint.target }) else { return false }
    return names[index].forget(endpoint.addresses)
  }

  private func log(from old: ResolvedName, to new: ResolvedName) {
    let host = new.url.host
    if let failure = new.failure, old.failure == nil {
      context.log.warning(
        .dnsFailed, "cannot resolve a vault node's name; keeping its known addresses",
        metadata: ["name": "\(host)", "reason": "\(sanitized(failure))"])
    } else if new.failure == nil, old.failure != nil {
      context.log.warning(
        .dnsRecovered, "a vault node's name resolves again", metadata: ["name": "\(host)"])
    }
    if Set(new.current.map(\.address)) != Set(old.current.map(\.address)) {
      let addresses = new.current.map(\.address.host).joined(separator: " ")
      context.log.info(
        .dnsChanged, "a vault node's addresses changed",
        metadata: ["name": "\(host)", "addresses": "\(addresses)"])
    }
  }

  // MARK: Members

  /// The URLs take turns: only the first members are probed, and a name with many addresses must
  /// not displace the others.
  var members: [Member] {
    // Two names can lead to one node. It is always found through the first of them.
    var all: [Member] = []
    let lists = names.map { name in
      let start = all.count
      for member in members(of: name) {
        if let member = Self.distinct(member, from: all) { all.append(member) }
      }
      return all[start...]
    }
    return (0..<(lists.map(\.count).max() ?? 0)).flatMap { turn in
      lists.compactMap { $0.dropFirst(turn).first }
    }
  }

  func members(of name: ResolvedName) -> [Member] {
    let url = name.url
    guard name.query != nil else { return [member(url, url: url, [])] }
    guard !name.current.isEmpty, !isTakenOver(name) else {
      return [Member(ActiveNode(target: url, name: url.origin), .unresolved(name.failure))]
    }
    guard name.isShared else { return [member(url, url: url, name.current)] }
    return name.onePerNode.compactMap { member(at: $0, url: url) }
  }

  /// If the name of the current target has come to stand for several nodes, clients must reach this
  /// one by its address.
  func renewed(_ old: Member) -> Member {
    guard let endpoint = old.knownEndpoint, let ip = endpoint.addresses.first,
      let address = SocketAddress(numeric: ip, port: 0),
      names.contains(where: { $0.isShared && $0.url == endpoint.target })
    else { return old }
    let found = ResolvedAddress(address: address, name: nil)
    guard old.target == member(endpoint.target, url: endpoint.target, [found]).target else {
      return old
    }
    return member(at: found, url: endpoint.target) ?? old
  }

  /// The name has no address any more, and its last ones now belong to another name, as when a pod
  /// is gone. Otherwise clients of the node there would be sent to a name that does not exist.
  private func isTakenOver(_ name: ResolvedName) -> Bool {
    guard name.failure != nil else { return false }
    let taken = names.filter { $0.failure == nil && $0.url.port == name.url.port }
      .flatMap(\.current).map(\.address)
    return name.current.allSatisfy { taken.contains($0.address) }
  }

  private func member(at found: ResolvedAddress, url: RedirectTarget) -> Member? {
    RedirectTarget(scheme: url.scheme, host: found.address.host, port: url.port).map {
      member($0, url: url, [found])
    }
  }

  private func member(
    _ target: RedirectTarget, url: RedirectTarget, _ found: [ResolvedAddress]
  ) -> Member {
    let addresses = url.isNumeric ? [] : found.map(\.address.host)
    let endpoint = Member.Endpoint.known(NodeEndpoint(url, addresses: addresses))
    let node = ActiveNode(target: target, name: target.origin)
    guard let template else { return Member(node, endpoint) }
    let name = (target.isNumeric ? found.first?.name : target.host).map {
      String($0.prefix { $0 != "." })
    }
    guard let filled = template.target(name: name, ip: addresses.first ?? url.host, of: target)
    else {
      let reason =
        name == nil
        ? "its address has no name in reverse DNS, which {node} in --target-template needs"
        : "--target-template gives no usable target for its name"
      return Member(node, endpoint, claim: .excluded(Rejection(.address, reason)))
    }
    return Member(ActiveNode(target: filled, name: target.origin), endpoint)
  }

  /// Of two nodes with one target, clients can reach only the first. The second is shown with its
  /// own address and the reason.
  static func distinct(_ member: Member, from others: [Member]) -> Member? {
    guard let first = others.first(where: { $0.target == member.target }) else { return member }
    guard let endpoint = member.knownEndpoint,
      let target = RedirectTarget(
        scheme: endpoint.target.scheme, host: endpoint.addresses.first ?? endpoint.target.host,
        port: endpoint.target.port),
      !others.contains(where: { $0.target == target })
    else { return nil }
    let reason = "\(member.target.authority) is already the target of \(first.node.name)"
    return Member(
      ActiveNode(target: target, name: member.node.name), member.endpoint,
      claim: .excluded(Rejection(.address, reason)))
  }
}
