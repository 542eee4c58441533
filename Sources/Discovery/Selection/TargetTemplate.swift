package import Redirect
import Sys

/// A target with placeholders: `https://{node}.vault.example.com:{port}`.
package struct TargetTemplate: Hashable, Sendable {
  private enum Part: Hashable, Sendable {
    case text(String)
    case node, ip, address, port, datacenter
  }

  package let scheme: RedirectTarget.Scheme
  private let host: [Part]
  private let port: [Part]

  /// In order, these stand for Consul's node name, the node's address, the service's address (or
  /// else the node's), the service's port, and the datacenter.
  package static let placeholders = ["node", "ip", "address", "port", "dc"]

  /// Reads `scheme://host[:port]`. Without a port the service's port is used.
  ///
  /// - Throws: `.invalid`, naming `--target-template`.
  package init(_ text: String) throws(DiscoveryError) {
    let url = URLParts(text)
    guard let scheme = url.httpScheme else {
      throw Self.invalid("begins with neither https:// nor http://")
    }
    self.scheme = scheme
    let parts = HostAndPort(url.authority + url.path)
    guard !parts.host.isEmpty, !parts.host.contains(":") else {
      throw Self.invalid("is not scheme://host:port")
    }
    host = try Self.parse(parts.host)
    port = try parts.port.map(Self.parse) ?? [.port]
    guard target(node: "node", ip: "192.0.2.1", address: "address", port: 8200, dc: "dc1") != nil
    else {
      throw Self.invalid(
        "gives no usable URL; use placeholders in the host and the port only, and no path")
    }
  }

  private static func invalid(_ reason: String) -> DiscoveryError {
    .invalid(option: "--target-template", reason: reason)
  }

  private static func parse(_ text: Substring) throws(DiscoveryError) -> [Part] {
    var parts: [Part] = []
    var rest = text
    while !rest.isEmpty {
      guard rest.first == "{" else {
        let plain = rest.prefix { $0 != "{" }
        parts.append(.text(String(plain)))
        rest = rest[plain.endIndex...]
        continue
      }
      guard let end = rest.firstIndex(of: "}") else { throw invalid("a { is not closed") }
      switch rest[rest.index(after: rest.startIndex)..<end] {
      case "node": parts.append(.node)
      case "ip": parts.append(.ip)
      case "address": parts.append(.address)
      case "port": parts.append(.port)
      case "dc": parts.append(.datacenter)
      case let name:
        throw invalid(
          "{\(sanitized(String(name)))} is unknown; there are "
            + placeholders.map { "{\($0)}" }.joined(separator: " "))
      }
      rest = rest[rest.index(after: end)...]
    }
    return parts
  }

  /// Nil if the filled template is not a usable target.
  private func target(
    node: String, ip: String, address: String, port servicePort: Int, dc: String
  ) -> RedirectTarget? {
    func fill(_ parts: [Part]) -> String {
      parts.map { part in
        switch part {
        case .text(let text): text
        case .node: node
        case .ip: ip
        case .address: address
        case .port: "\(servicePort)"
        case .datacenter: dc
        }
      }.joined()
    }
    guard let number = UInt16(fill(port)) else { return nil }
    return RedirectTarget(scheme: scheme, host: fill(host), port: number)
  }

  /// The target for a node that is not from Consul.
  ///
  /// - Parameters:
  ///   - name: the first label of the node's name; nil if it has no name.
  ///   - ip: the node's address.
  ///   - given: the node's URL.
  /// - Returns: nil if the result is not a usable target.
  func target(name: String?, ip: String, of given: RedirectTarget) -> RedirectTarget? {
    if usesNode, name == nil { return nil }
    return target(node: name ?? "", ip: ip, address: given.host, port: Int(given.port), dc: "")
  }

  var usesNode: Bool { host.contains(.node) || port.contains(.node) }

  /// - Throws: `.invalid`, naming `--target-template`, if the template needs a value that only
  ///   Consul has, or gives the same target for all nodes.
  package func checkWithoutConsul() throws(DiscoveryError) {
    let parts = host + port
    guard !parts.contains(.datacenter) else {
      throw Self.invalid("{dc} is known only to Consul, which is not used")
    }
    guard parts.contains(where: { $0 == .node || $0 == .ip || $0 == .address }) else {
      throw Self.invalid("names one target for all nodes; write {node}, {ip} or {address}")
    }
  }

  /// The target for an instance in Consul; nil if the result is not a usable target.
  func target(of entry: ServiceEntry) -> RedirectTarget? {
    target(
      node: entry.nodeName, ip: entry.nodeAddress,
      address: entry.serviceAddress.isEmpty ? entry.nodeAddress : entry.serviceAddress,
      port: entry.port, dc: entry.datacenter)
  }
}
