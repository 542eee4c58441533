import Redirect
import Sys

/// Where the passthrough port connects to for one member.
enum Routing: Equatable {
  case found([SocketAddress])
  /// Its name is being resolved.
  case pending
  case impossible(String)

  /// The addresses at which the member is probed, or else those of its URL's name. If that name does
  /// not resolve here, as is common for Consul's node names, it is the registered address.
  ///
  /// - Parameter hasLookedUp: whether a lookup of a name has ended.
  init(_ member: Member, _ targets: TargetGuard, hasLookedUp: (String) -> Bool) {
    let endpoint = member.knownEndpoint ?? NodeEndpoint(member.target)
    let url = endpoint.target
    let hosts = url.isNumeric ? [url.host] : endpoint.addresses
    let resolved = hosts.isEmpty ? (targets.found[url.host] ?? []).map(\.host) : hosts
    var addresses = resolved.compactMap { SocketAddress(numeric: $0, port: url.port) }
    var name: String? = url.host
    if addresses.isEmpty {
      guard hasLookedUp(url.host) else {
        self = .pending
        return
      }
      (addresses, name) = ([member.registeredAddress].compactMap(\.self), nil)
    }
    let rejections = addresses.map { targets.rejection(ofDialing: $0, named: name) }
    let permitted = zip(addresses, rejections).filter { $1 == nil }.map(\.0)
    let reason = rejections.compactMap(\.self).first ?? "\(url.host) does not resolve on this host"
    self = permitted.isEmpty ? .impossible(reason) : .found(permitted)
  }

  /// The name that has to be resolved for `member`; nil if its addresses are known.
  static func name(of member: Member) -> String? {
    guard let endpoint = member.knownEndpoint, endpoint.addresses.isEmpty,
      !endpoint.target.isNumeric
    else { return nil }
    return endpoint.target.host
  }
}
