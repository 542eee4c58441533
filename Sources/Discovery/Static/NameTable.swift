import Redirect
import Sys

/// Turns URLs into members. A name with several addresses (a headless service, Consul's DNS) stands
/// for a node at each address, and any other name for one node.
///
/// - This host's own name is one node even with several addresses; see `OwnAddresses`.
/// - After a failed lookup, a name's previous addresses are still probed. Another cluster may reuse
///   those addresses, but clients are normally not moved to that cluster.
/// - Link-local addresses are ignored if the name has others.
/// - For an IP address, a template's `{node}` comes from reverse DNS, which must be trustworthy and
///   return exactly one name.
struct NameTable {
  let urls: [RedirectTarget]
  let template: TargetTemplate?
  let dns: DNSCache

  /// The hosts to look up. An IP address is included only if the template needs its name from
  /// reverse DNS.
  var hosts: [String] { urls.filter(needsLookup).map(\.host) }
  var isComplete: Bool { hosts.allSatisfy { dns[$0].isComplete } }

  /// A warning if a lookup has failed. Discovery keeps using the previous addresses. But clients
  /// resolve the name themselves, and their lookups may fail too.
  var warning: String? {
    hosts.lazy.compactMap { dns[$0].failure }.first.map {
      sanitized("clients may not be able to resolve \($0)")
    }
  }

  private func needsLookup(_ url: RedirectTarget) -> Bool {
    !url.isNumeric || template?.usesNode == true
  }

  /// The members of all URLs, interleaved: each URL's first member, then each URL's second, and so
  /// on. Only the start of a long list is probed, so a name with many addresses could otherwise
  /// displace the other URLs.
  var members: [Member] {
    // If two URLs lead to one node, the node is listed under the first URL.
    var all: [Member] = []
    let lists = urls.map { url in
      let start = all.count
      for member in members(of: url) {
        if let member = Self.distinct(member, from: all) { all.append(member) }
      }
      return all[start...]
    }
    let longest = lists.map(\.count).max() ?? 0
    return (0..<longest).flatMap { position in
      lists.compactMap { $0.dropFirst(position).first }
    }
  }

  func members(of url: RedirectTarget) -> [Member] {
    let name = dns[url.host]
    guard name.isShared, isResolved(url) else { return [singleMember(of: url)] }
    return name.onePerNode.compactMap { address in
      var member = member(at: address, url: url)
      let isCurrent = name.current.contains { $0.address == address.address }
      member?.hasLeftDNS = !isCurrent || name.failure != nil
      return member
    }
  }

  /// Builds the member for a URL whose host is a single node.
  func singleMember(of url: RedirectTarget) -> Member {
    guard needsLookup(url) else { return member(url, url: url, []) }
    guard isResolved(url) else {
      return Member(ActiveNode(target: url, name: url.origin), .unresolved(dns[url.host].failure))
    }
    var member = member(url, url: url, dns[url.host].current)
    member.hasLeftDNS = dns[url.host].failure != nil
    return member
  }

  private func isResolved(_ url: RedirectTarget) -> Bool {
    !dns[url.host].current.isEmpty && !isTakenOver(url)
  }

  /// Updates the target's member, `old`, if its host name has come to stand for several nodes. The
  /// name could then lead clients to the wrong node, so the new redirect URL has the node's IP
  /// address. In other cases, `old` is returned.
  func renewed(_ old: Member) -> Member {
    guard let endpoint = old.knownEndpoint, let ip = endpoint.addresses.first,
      let address = SocketAddress(numeric: ip, port: 0),
      urls.contains(endpoint.target), dns[endpoint.target.host].isShared
    else { return old }
    let found = ResolvedAddress(address: address, name: nil)
    guard old.target == member(endpoint.target, url: endpoint.target, [found]).target else {
      return old
    }
    return member(at: found, url: endpoint.target) ?? old
  }

  /// Whether the URL's name no longer resolves, and its last addresses now belong to other listed
  /// names. For example, a pod is deleted and another pod gets its address. Probes of that address
  /// could succeed, and clients would be sent to a name that no longer exists. So the name counts
  /// as unresolved.
  private func isTakenOver(_ url: RedirectTarget) -> Bool {
    guard dns[url.host].failure != nil else { return false }
    let namesOnPort = urls.filter { $0.port == url.port }.map { dns[$0.host] }
    let resolvedNames = namesOnPort.filter { $0.failure == nil }
    let taken = resolvedNames.flatMap(\.current).map(\.address)
    return dns[url.host].current.allSatisfy { taken.contains($0.address) }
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
    let endpoint = Member.Resolution.known(NodeEndpoint(url, addresses: addresses))
    let node = ActiveNode(target: target, name: target.origin)
    guard let template else { return Member(node, endpoint) }
    let hostName = target.isNumeric ? found.first?.name : target.host
    let name = hostName.map { host in String(host.prefix { $0 != "." }) }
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

  /// Keeps two members from sharing one redirect URL. Returns `member` unchanged if none of
  /// `others` has its URL. Otherwise the member is excluded, and listed under its IP address
  /// instead. Returns nil if that address is unknown or also taken.
  static func distinct(_ member: Member, from others: [Member]) -> Member? {
    guard let first = others.first(where: { $0.target == member.target }) else { return member }
    guard let target = member.knownEndpoint?.peer else { return nil }
    guard !others.contains(where: { $0.target == target }) else { return nil }
    let reason = "\(member.target.authority) is already the target of \(first.node.name)"
    return Member(
      ActiveNode(target: target, name: member.node.name), member.endpoint,
      claim: .excluded(Rejection(.address, reason)))
  }
}
