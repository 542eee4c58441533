import Redirect
import Sys

/// Chooses the address of a node on this host, if the node's name is the host's own name and
/// resolves to several local addresses.
///
/// The choice matters for two reasons:
/// - Vault may listen on only one of these addresses.
/// - Vault accepts a PROXY header only from listed source addresses. On a connection within one
///   host, the chosen address is also the source address.
struct OwnAddresses {
  /// `sourceAddress` is called for at most this many addresses of other nodes. Each call costs
  /// three system calls, and nodes rarely need different routes.
  private static let peersMax = 16

  let members: [Member]
  let source: any MemberSource
  let dns: DNSCache
  let sourceAddress: (_ peer: SocketAddress) -> SocketAddress?

  /// The local addresses to try first for `host`, in this order:
  /// 1. The addresses that Consul or a seed gives for the node.
  /// 2. The source addresses from which this host reaches the other nodes.
  ///
  /// Nil means that the choice must wait: no such address is known yet, but a name in the options
  /// is still being resolved.
  func preferred(for host: String) -> [String]? {
    let local = Set(dns[host].lastResponse.map(\.address.host))
    let own = members.filter { $0.url.host == host }
    let ports = own.map(\.url.port)
    let seeds = source.seedAddresses(dns).filter { ports.contains($0.port) }
    let known = (own.compactMap(\.registeredAddress) + seeds).map(\.host)
    let peers = members.flatMap(addresses).filter { !$0.isLoopback && !local.contains($0.host) }
    let outbound = peers.prefix(Self.peersMax).compactMap { sourceAddress($0)?.host }
    // Sorted, so that round-robin DNS does not change the order.
    let preferred = (known.sorted() + outbound.sorted()).filter(local.contains)

    let isWaiting = source.configuredHosts(dns).contains { !dns[$0].isOwn && !dns[$0].isComplete }
    return preferred.isEmpty && isWaiting ? nil : preferred
  }

  private func addresses(of member: Member) -> [SocketAddress] {
    let url = member.url
    let hosts = url.isNumeric ? [url.host] : dns[url.host].lastResponse.map(\.address.host)
    let resolved = hosts.compactMap { SocketAddress(numeric: $0, port: url.port) }
    return resolved + [member.registeredAddress].compactMap(\.self)
  }
}
