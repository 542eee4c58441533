package import Redirect
import Sys

/// How to find the active node and its address in Consul's response.
package struct SelectionRules: Hashable, Sendable {
  package var mode: SelectionMode
  package var activeTag: String
  /// Instances without all of these tags are excluded, since a secondary cluster may have the same
  /// service name.
  package var requiredTags: [String]
  package var target: TargetRule
  /// The scheme of targets, unless a template has its own.
  package var scheme: RedirectTarget.Scheme

  package init(
    mode: SelectionMode = .auto(id: nil), activeTag: String = "active",
    requiredTags: [String] = [], target: TargetRule = .node, scheme: RedirectTarget.Scheme = .http
  ) {
    self.mode = mode
    self.activeTag = activeTag
    self.requiredTags = requiredTags
    self.target = target
    self.scheme = scheme
  }

  package var sendsToHTTPS: Bool {
    if case .template(let template) = target { template.scheme == .https } else { scheme == .https }
  }

  /// The tags that Vault itself registers.
  static let vaultTags: Set<String> = ["active", "standby", "performance-standby", "initialized"]
  /// The suffix of the ID of the Consul check that Vault itself registers.
  static let vaultCheckSuffix = ":vault-sealed-check"
  /// The default `--checkid` of the Python vault-redirector 0.2.0, which ignored the flag and chose
  /// by the tag.
  static let oldDefaultCheck = "service:vault"
}

/// What marks the active node in Consul.
package enum SelectionMode: Hashable, Sendable {
  case tag
  /// A node is active if the check with this ID passes. If `id` is nil, all checks of the service
  /// must pass.
  case check(id: String?)
  /// Acts as `tag` if Vault has registered its tags or its own check, and otherwise as `check`.
  case auto(id: String?)
}

/// Which address of a node clients are sent to.
package enum TargetRule: Hashable, Sendable {
  /// Consul's node name.
  case node
  case ip
  /// The service's address, or else the node's. Vault's own redirects use this address too.
  case service
  /// The address tagged `wan` or `lan`: the service's, or else the node's.
  case wan
  case lan
  /// `--target-template`: a URL with placeholders. It has its own scheme.
  case template(TargetTemplate)
}

extension TargetRule {
  /// Where clients would be sent for this instance, or why they cannot be sent there.
  func resolve(
    _ entry: ServiceEntry, scheme: RedirectTarget.Scheme
  ) -> (target: RedirectTarget?, rejection: String?) {
    guard (1...65_535).contains(entry.port) || usesTaggedPort(entry) else {
      return (nil, "port \(entry.port) is not usable")
    }
    if case .template(let template) = self {
      let target = template.target(of: entry)
      return (target, target == nil ? "the target template gives no usable host" : nil)
    }
    let (host, port) = address(of: entry)
    if host.isEmpty { return (nil, "it has no address") }
    guard let number = UInt16(exactly: port),
      let target = RedirectTarget(scheme: scheme, host: host, port: number)
    else { return (nil, "\(sanitized(host)) port \(port) is not usable") }
    return (target, nil)
  }

  private func usesTaggedPort(_ entry: ServiceEntry) -> Bool {
    (self == .wan || self == .lan) && address(of: entry).port != entry.port
  }

  /// The host and port by this rule. The port is as Consul sent it, and may be out of range.
  func address(of entry: ServiceEntry) -> (host: String, port: Int) {
    switch self {
    case .node: (entry.nodeName, entry.port)
    case .ip: (entry.nodeAddress, entry.port)
    case .service, .template:
      (entry.serviceAddress.isEmpty ? entry.nodeAddress : entry.serviceAddress, entry.port)
    case .wan: Self.tagged("wan", of: entry)
    case .lan: Self.tagged("lan", of: entry)
    }
  }

  /// The address that Consul would give a client in the `wan` or `lan` network: the service's
  /// tagged address, or else the node's. The `…_ipv4` and `…_ipv6` tags come last, because Consul
  /// merely copies them from the untagged address.
  private static func tagged(_ tag: String, of entry: ServiceEntry) -> (host: String, port: Int) {
    func service(_ tag: String) -> (host: String, port: Int)? {
      // A tagged port of 0 means the service's port.
      entry.serviceTaggedAddresses[tag].map { ($0.address, $0.port == 0 ? entry.port : $0.port) }
    }
    if let address = service(tag) { return address }
    if let host = entry.nodeTaggedAddresses[tag] { return (host, entry.port) }
    if let address = service(tag + "_ipv4") { return address }
    return service(tag + "_ipv6") ?? ("", entry.port)
  }
}
