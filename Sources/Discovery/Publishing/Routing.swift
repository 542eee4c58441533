import Redirect
import Sys

/// The addresses at which the passthrough port connects to one member.
enum Routing: Equatable {
  case found([SocketAddress])
  /// The member's name is being resolved.
  case pending
  case impossible(String)

  /// Uses the addresses at which the member is probed, or else those of its host name. The node's
  /// IP address in Consul is added as a last resort, because Consul's node names often do not
  /// resolve here, or resolve to loopback.
  ///
  /// - Parameter hasLookedUp: whether a lookup of a name has ended.
  init(_ member: Member, _ targets: TargetGuard, hasLookedUp: (String) -> Bool) {
    let endpoint = member.knownEndpoint ?? NodeEndpoint(member.target)
    let url = endpoint.target
    let hosts = url.isNumeric ? [url.host] : endpoint.addresses
    var resolved = hosts
    if hosts.isEmpty {
      resolved = targets.preferringInterface(
        to: (targets.found[url.host] ?? []).map(\.host), port: url.port,
        known: member.registeredAddress.map { [$0] } ?? [])
    }
    var addresses = resolved.compactMap { SocketAddress(numeric: $0, port: url.port) }
    guard !addresses.isEmpty || hasLookedUp(url.host) else {
      self = .pending
      return
    }
    var rejections = addresses.map { targets.rejection(ofDialing: $0, named: url.host) }
    if let registered = member.registeredAddress, !addresses.contains(registered) {
      addresses.append(registered)
      rejections.append(targets.rejection(ofDialing: registered, named: nil))
    }
    let permitted = zip(addresses, rejections).compactMap { address, rejection in
      rejection == nil ? address : nil
    }
    let reason = rejections.compactMap(\.self).first ?? "\(url.host) does not resolve on this host"
    self = permitted.isEmpty ? .impossible(reason) : .found(permitted)
  }

  func route(to target: RedirectTarget?) -> Route? {
    if let target, case .found(let addresses) = self {
      Route(to: target, at: addresses)
    } else {
      nil
    }
  }

  var error: String? { if case .impossible(let reason) = self { reason } else { nil } }

  /// The name that has to be resolved for `member`; nil if its addresses are known.
  static func name(of member: Member) -> String? {
    guard let endpoint = member.knownEndpoint, endpoint.addresses.isEmpty,
      !endpoint.target.isNumeric
    else { return nil }
    return endpoint.target.host
  }
}
