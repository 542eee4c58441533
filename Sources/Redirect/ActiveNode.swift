package import Sys

package struct ActiveNode: Hashable, Sendable {
  package let target: RedirectTarget
  /// The node's name for operators: Consul's node name, or the probed URL.
  package let name: String

  package init(target: RedirectTarget, name: String) {
    self.target = target
    self.name = name
  }
}

/// Where the passthrough port connects to while a node is the target.
package struct Route: Equatable, Sendable {
  package let target: RedirectTarget
  /// At least one, in the order in which they are tried.
  package let addresses: [SocketAddress]

  package init(to target: RedirectTarget, at addresses: [SocketAddress]) {
    precondition(!addresses.isEmpty, "a route without an address")
    self.target = target
    self.addresses = addresses
  }
}

/// A consistent snapshot for the passthrough port.
package struct RouteTable: Sendable {
  package let destination: Destination
  /// Nil while no node is active, or its addresses are unknown.
  package let route: Route?
  /// By `host:port`.
  package let states: [String: NodeState]
}

/// Where clients are sent. Scheme, host and port are valid, and can be written into a response as
/// they are.
package struct RedirectTarget: Hashable, Sendable {
  package enum Scheme: String, Sendable {
    case http, https
  }

  package let scheme: Scheme
  /// A DNS name, an IPv4 address, or an IPv6 address without brackets.
  package let host: String
  /// Never 0.
  package let port: UInt16

  /// Nil if `port` is 0, or if `host` is not valid in a URL (RFC 3986 §3.2.2: letters, digits, `-`,
  /// `.`, `_`, or an IPv6 address).
  package init?(scheme: Scheme, host: String, port: UInt16) {
    guard port > 0, Self.isValid(host: host) else { return nil }
    self.scheme = scheme
    self.host = host
    self.port = port
  }

  /// A name or an IPv4 address may have letters, digits, `-`, `.` and `_`; an IPv6 address
  /// hexadecimal digits, `:` and `.`.
  private static func isValid(host: String) -> Bool {
    let bytes = Array(host.utf8)
    guard !bytes.isEmpty, bytes.count <= 253 else { return false }
    let isIPv6 = bytes.contains(UInt8(ascii: ":"))
    return bytes.allSatisfy { byte in
      switch byte {
      case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."): true
      case UInt8(ascii: "a")...UInt8(ascii: "f"), UInt8(ascii: "A")...UInt8(ascii: "F"): true
      case UInt8(ascii: ":"): isIPv6
      case UInt8(ascii: "g")...UInt8(ascii: "z"), UInt8(ascii: "G")...UInt8(ascii: "Z"),
        UInt8(ascii: "-"), UInt8(ascii: "_"):
        !isIPv6
      default: false
      }
    }
  }

  /// `host:port`, with an IPv6 address in brackets (RFC 3986 §3.2.2).
  package var authority: String {
    host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]:\(port)" : "\(host):\(port)"
  }

  /// `https://host:port`
  package var origin: String { "\(scheme.rawValue)://\(authority)" }
}

/// The state of discovery, for health, metrics and the log. Requests do not depend on it.
package struct DiscoveryStatus: Equatable, Sendable {
  package enum Source: String, Sendable {
    case consul, probe, seed
  }

  package enum State: String, Sendable {
    /// No response yet.
    case starting
    /// The last attempt succeeded.
    case current
    /// The last attempt failed, or its response was incomplete or old, or discovery itself hangs.
    /// What was known before stays in use.
    case silent
    /// No response for longer than the stale limit. What was known before is not used any more.
    case expired
  }

  package var source: Source
  package var state: State
  /// When the source last responded.
  package var lastSuccess: Moment?
  /// When the source, or the published node itself, last confirmed the published state.
  package var lastKnown: Moment?
  /// When that confirmation is older than `--stale-limit`; nil if never.
  package var staleAt: MonotonicTime?
  /// Why the last attempt failed, or what was unusual about the last response: one line of at
  /// most `errorBytesMax` bytes, without tokens and query strings.
  package var lastError: String?
  /// Consul's index in the last response, if it had one.
  package var index: UInt64?
  /// In a fixed order.
  package var nodes: [NodeReport] = []
  package var warnings: [DiscoveryWarning] = []
  /// The IP addresses of the target, as far as they are known.
  package var targetAddresses: [String] = []
  /// Why there is no `Route` to the target.
  package var routeError: String?
  /// Whether a node is probed before it becomes the target.
  package let isVerified: Bool

  package static let errorBytesMax = 256

  package init(
    source: Source, state: State = .starting, lastError: String? = nil, isVerified: Bool = true
  ) {
    self.isVerified = isVerified
    self.source = source
    self.state = state
    self.lastError = lastError
  }
}

/// Shown in the log, on the status page, and by `--print-target` and `--diagnose`.
package enum DiscoveryWarning: Equatable, Sendable {
  /// The IDs of clusters that are among the nodes, and get no clients.
  case otherClusters([String])
  /// The names of one cluster's active nodes, other than the target.
  case otherActiveNodes([String])
  /// With seeds: nothing else responds that could name the target's successor.
  case lastKnownNode
  /// With Consul and probes: the target is still active, although Consul has lost it.
  case activeNodeDeregistered
  /// The target's host.
  case unresolvedTarget(String)

  package var text: String {
    switch self {
    case .otherClusters(let ids):
      "some nodes belong to another cluster, and get no clients: \(ids.prefix(5).joined(separator: ", "))"
    case .otherActiveNodes(let names):
      "more than one node is active, and these get no clients: \(names.prefix(5).joined(separator: ", "))"
    case .lastKnownNode: "the leader is the only known node, so nothing could name its successor"
    case .activeNodeDeregistered:
      "consul no longer lists the active node, and may not list a successor either"
    case .unresolvedTarget(let host): "the target's name \(host) does not resolve on this host"
    }
  }

  package var remedy: String {
    switch self {
    case .otherClusters: "remove them, or set --cluster-id if theirs is the right one"
    case .otherActiveNodes: "look for a clone, a restored copy, or one node under two names"
    case .lastKnownNode: "use a DNS name for all nodes, or a load balancer, as the seed"
    case .activeNodeDeregistered:
      "start the Consul agent on that node's host; if that agent runs, Consul's ACLs may hide the "
        + "node: this redirector then needs a token with service:read and node:read, in "
        + "CONSUL_HTTP_TOKEN_FILE; only if Consul has no ACLs, or a management token does not see the "
        + "node either, Vault needs a complete service_registration block: follow \"Add a registration "
        + "block\" in discovery.md"
    case .unresolvedTarget: "check that clients can resolve it"
    }
  }
}

package struct NodeReport: Equatable, Sendable {
  /// Consul's node name, or the probed URL.
  package let name: String
  /// `host:port`, or empty if the node has no usable address.
  package let address: String
  package let state: NodeState
  /// The rejection reason; nil for the target, and for any other eligible node.
  package let reason: String?
  /// The reason as a value, for commands; nil for most reasons.
  package let fault: DiscoveryFault?
  /// Nil unless it is known that the node would get no client as the leader.
  package let exclusion: NodeExclusion?
  /// Its leaf, and its CA that expires first; empty unless they are known and watched.
  package let certificates: [NodeCertificate]

  package init(
    name: String, address: String, state: NodeState, reason: String? = nil,
    fault: DiscoveryFault? = nil, exclusion: NodeExclusion? = nil,
    certificates: [NodeCertificate] = []
  ) {
    self.fault = fault
    self.name = name
    self.address = address
    self.state = state
    self.reason = reason
    self.exclusion = exclusion
    self.certificates = certificates
  }

  /// The Unix time after which its chain no longer verifies.
  package var certificateNotAfter: Int64? { certificates.map(\.notAfter).min() }
}

/// A node's probe result, or else its state in Consul. The raw value appears in JSON, metrics and
/// the log.
package enum NodeState: String, Sendable {
  case active, standby, sealed, uninitialized, removed
  case performanceStandby = "performance-standby"
  case disasterRecoverySecondary = "dr-secondary"
  case standbyWithoutActive = "standby-without-active"
  /// A check in Consul is critical.
  case critical
  /// Its response is not Vault's.
  case unexpected
  /// It refuses connections.
  case refusing
  /// Its certificate cannot be verified.
  case untrusted
  /// It requires a client certificate, or rejects ours.
  case unauthorized
  /// A rate-limit quota refuses its probes.
  case rateLimited = "rate-limited"
  case unreachable, unknown
}
