package import Redirect
import Sys

/// The member source for `--vault-addr`, which `Inventory` calls. The members are the nodes at the
/// URLs that the operator has listed.
///
/// This folder parses those URLs (`VaultAddress`), and turns them into members (`NameTable`).
/// `SeedSource` uses both types too.
struct StaticSource: MemberSource {
  let settings: NodeURLs

  func names(_ dns: DNSCache) -> NameTable {
    NameTable(urls: settings.addresses.map(\.target), template: settings.template, dns: dns)
  }

  func hosts(_ dns: DNSCache) -> [String] { names(dns).hosts }
  func isComplete(_ dns: DNSCache) -> Bool { names(dns).isComplete }

  func unlisted(_ member: Member, _ dns: DNSCache) -> Member {
    var member = names(dns).renewed(member)
    member.isListed = false
    return member
  }

  /// Adds the host name to a target from the state file, so that the target matches its member once
  /// the name resolves. Nodes are compared by the URL at which they are probed, which has the name.
  /// But if the name stands for several nodes, the file has only the node's IP address.
  ///
  /// The name can be inferred only if the IP address is not itself in `--vault-addr`, and exactly
  /// one name there has the node's scheme and port.
  func restored(_ saved: Member) -> Member {
    let urls = settings.addresses.map(\.target)
    guard let own = URLParts(saved.node.name).origin, own.isNumeric, !urls.contains(own) else {
      return saved
    }
    let names = urls.filter { !$0.isNumeric && $0.scheme == own.scheme && $0.port == own.port }
    guard names.count == 1 else { return saved }
    var member = saved
    member.endpoint = .known(NodeEndpoint(names[0], addresses: [own.host]))
    return member
  }

  func list(_ dns: DNSCache) -> MemberList? {
    var members = names(dns).members
    for index in members.indices { members[index].role = .configured }
    return MemberList(members: members, warning: names(dns).warning)
  }
}

/// The settings of `--vault-addr` and of `--vault-seed`.
package struct NodeURLs: Sendable {
  /// The URLs: at least one, without duplicates.
  package var addresses: [VaultAddress]
  /// `--target-template`. If nil, clients are sent to the URL at which the node is probed.
  package var template: TargetTemplate?
  package var probes: ProbeSettings

  /// - Throws: `.invalid`, naming `option` if there is no address or one is given twice, or
  ///   `--target-template` if it needs Consul.
  package init(
    _ addresses: [VaultAddress], option: String = "--vault-addr", template: TargetTemplate? = nil,
    probes: ProbeSettings
  ) throws(DiscoveryError) {
    try template?.checkWithoutConsul()
    guard !addresses.isEmpty else {
      throw .invalid(option: option, reason: "name at least one node")
    }
    guard Set(addresses).count == addresses.count else {
      throw .invalid(option: option, reason: "a node is named twice; name each once")
    }
    self.addresses = addresses
    self.template = template
    self.probes = probes
  }
}

/// The URL of a Vault or OpenBao node.
package struct VaultAddress: Hashable, Sendable {
  package let target: RedirectTarget

  /// Reads `https://host[:port]`. Without a port the scheme's default is used.
  ///
  /// - Throws: `.invalid`, naming `option`.
  package init(_ text: String, option: String = "--vault-addr") throws(DiscoveryError) {
    func invalid(_ reason: String) -> DiscoveryError {
      .invalid(option: option, reason: "\(quoted(text)) \(reason)")
    }
    let url = URLParts(text)
    guard url.httpScheme != nil else { throw invalid("is not a URL; write https://host:port") }
    guard url.path.isEmpty, !url.authority.contains(where: "?#@".contains) else {
      throw invalid("has more than a host and a port; write https://host:port")
    }
    guard let target = url.origin else { throw invalid("has no usable host and port") }
    self.target = target
  }
}

extension RedirectTarget {
  /// Whether the host is an address and not a name.
  var isNumeric: Bool { SocketAddress(numeric: host, port: port) != nil }
}
