package import Redirect
import Sys
package import TLS

/// All settings of discovery, fixed at the start.
package struct DiscoveryConfiguration: Sendable {
  /// The servers that discovery asks.
  package enum Source: Sendable {
    case consul(ConsulSettings)
    case vault(StaticSettings)
  }

  /// Consul, or the Vault nodes themselves.
  package var source: Source
  /// How long the last known node is used while the source does not answer; zero: without limit.
  package var staleLimit: Duration
  /// How long the published node stays after Consul no longer lists it. If nodes are asked
  /// themselves, it then only yields to a listed node that reports itself as active.
  package var vanishGrace: Duration
  /// The targets that clients may be sent to.
  package var targets: TargetGuard
  /// This program's version, for `User-Agent`.
  package var version: String

  /// Each parameter sets the property of its name.
  package init(
    source: Source, staleLimit: Duration = .seconds(300),
    vanishGrace: Duration = .seconds(5), targets: TargetGuard = TargetGuard(),
    version: String
  ) {
    self.source = source
    self.staleLimit = staleLimit
    self.vanishGrace = vanishGrace
    self.targets = targets
    self.version = version
  }

  /// The most descriptors that discovery has open at once, with all nodes asked in parallel. They
  /// are reserved, so that discovery still works when clients use all others. Nodes beyond
  /// `reckonedNodes` compete with clients for descriptors.
  package var descriptorsMax: Int {
    switch source {
    case .consul(let source):
      let asked = 1 + (source.verification == nil ? 0 : Self.reckonedNodes)
      return Self.ownDescriptors + Self.descriptorsOfAName * asked
    case .vault(let source):
      let names = source.addresses.count { !$0.isNumeric }
      let nodes =
        source.addresses.count - names + (names == 0 ? 0 : max(names, Self.reckonedNodes))
      return Self.ownDescriptors + Self.descriptorsOfANode * nodes
        + Self.descriptorsOfALookup * min(names, Resolver.threadsMax)
    }
  }

  /// For libcurl's wakeup, and for the certificate files that a new connection reads.
  private static let ownDescriptors = 4
  /// For a host that is asked by name: a connection to each of two addresses (RFC 8305), or the
  /// lookup. libcurl cannot stop a lookup that it has given up: its thread keeps two descriptors
  /// until the timeout of resolver(5). With the defaults of libc and of this program there are up
  /// to four such lookups while a name server does not answer.
  private static let descriptorsOfAName = 9
  /// For a node that is asked at known addresses: a connection to each of two.
  private static let descriptorsOfANode = 2
  /// For getaddrinfo(3), which runs once at a time for each name: its sockets and a file.
  private static let descriptorsOfALookup = 3
  /// The nodes, in a catalogue or behind a name, that descriptors are reserved for. A cluster
  /// usually has five.
  private static let reckonedNodes = 16

  /// Warnings about TLS towards Consul and the nodes.
  package var warnings: [String] {
    var warnings = probeSettings?.security.warnings ?? []
    guard case .consul(let source) = source else { return warnings }
    warnings += source.access.warnings
    if source.verification?.security.serverName != nil, targets.allowed == nil {
      warnings.append(
        "--verify-target: with VAULT_TLS_SERVER_NAME, any host passes that relays the probe "
          + "to a node; add --allow-target")
    }
    return warnings
  }

  /// The files with the certificates that are shown to Consul and to the nodes.
  package var certificateFiles: Set<String> {
    var files = [probeSettings?.security.certificateFile]
    if case .consul(let source) = source, source.access.endpoints.contains(where: \.usesTLS) {
      files.append(source.access.security.certificateFile)
    }
    return Set(files.compactMap(\.self))
  }

  /// How nodes are asked for their own health; nil if they are not asked.
  var probeSettings: ProbeSettings? {
    switch source {
    case .consul(let source): source.verification
    case .vault(let source): source.settings
    }
  }
}

/// How a node is asked for its health.
package struct ProbeSettings: Sendable {
  /// TLS towards the nodes.
  package var security: OutboundSecurity
  /// The pause between two probes of a standby while an active node is known.
  package var interval: Duration
  /// The time limit of one probe, from connecting to the last byte.
  package var timeout: Duration

  /// Each parameter sets the property of its name.
  package init(
    security: OutboundSecurity, interval: Duration = .seconds(1), timeout: Duration = .seconds(2)
  ) {
    self.security = security
    self.interval = interval
    self.timeout = timeout
  }
}

/// A service in Consul, watched with blocking queries.
package struct ConsulSettings: Sendable {
  /// How to reach Consul.
  package var access: ConsulAccess
  /// The service's name in Consul, 1 to 253 bytes.
  package var service: String
  /// How to find the active node in Consul's answer.
  package var rules: SelectionRules
  /// The pause between two queries if Consul gives no index to block on.
  package var pollInterval: Duration
  /// How long Consul may hold a query while nothing changes. Consul adds up to a sixteenth of it.
  package var wait: Duration
  /// `--verify-target`: a node is used only when it reports itself as active. Nil: Consul's answer
  /// is enough.
  package var verification: ProbeSettings?

  /// - Throws: `.invalid`, naming `--service` if its length is wrong, or `--verify-target` if
  ///   targets are not https or certificates are not verified.
  package init(
    access: ConsulAccess, service: String = "vault", rules: SelectionRules,
    pollInterval: Duration = .seconds(5), wait: Duration = .seconds(10),
    verification: ProbeSettings? = nil
  ) throws(DiscoveryError) {
    guard !service.isEmpty, service.utf8.count <= 253 else {
      throw .invalid(option: "--service", reason: "a service name has 1 to 253 bytes")
    }
    self.access = access
    self.service = service
    self.rules = rules
    self.pollInterval = pollInterval
    self.wait = wait
    self.verification = verification
    guard let verification else { return }
    guard rules.sendsToHTTPS else {
      throw .invalid(
        option: "--verify-target", reason: "http targets have no certificate; add --https")
    }
    guard verification.security.verifies else {
      throw .invalid(
        option: "--verify-target",
        reason: "VAULT_SKIP_VERIFY turns off the verification that it needs; unset it")
    }
  }

  /// A copy that waits for half the stale limit at most, so that one lost query does not use it up.
  func bounded(by staleLimit: Duration) -> ConsulSettings {
    guard staleLimit > .zero else { return self }
    var copy = self
    copy.wait = min(wait, staleLimit / 2)
    copy.pollInterval = min(pollInterval, staleLimit / 2)
    return copy
  }
}

/// Vault nodes that are asked for their own health, without Consul.
package struct StaticSettings: Sendable {
  /// At least one, and none twice.
  package var addresses: [VaultAddress]
  /// The URL that clients are sent to; nil: the address or name at which the node is asked.
  package var template: TargetTemplate?
  /// How the nodes are asked.
  package var settings: ProbeSettings

  /// - Throws: `.invalid`, naming `--vault-addr` if there is none or one is given twice, or
  ///   `--target-template` if it does not work without Consul.
  package init(
    addresses: [VaultAddress], template: TargetTemplate? = nil, security: OutboundSecurity,
    interval: Duration = .seconds(1), timeout: Duration = .seconds(2)
  ) throws(DiscoveryError) {
    try template?.checkWithoutConsul()
    guard !addresses.isEmpty else {
      throw .invalid(option: "--vault-addr", reason: "name at least one node")
    }
    guard Set(addresses).count == addresses.count else {
      throw .invalid(option: "--vault-addr", reason: "a node is named twice; name each once")
    }
    self.addresses = addresses
    self.template = template
    settings = ProbeSettings(security: security, interval: interval, timeout: timeout)
  }
}

/// The URL of a Vault or OpenBao node that is asked directly. Without a template, clients are sent
/// to it, too.
package struct VaultAddress: Hashable, Sendable {
  /// The scheme, host and port.
  package let target: RedirectTarget

  /// Whether the host is an address, which needs no lookup.
  var isNumeric: Bool { target.isNumeric }

  /// Reads `https://host[:port]`. Without a port the scheme's default is used.
  ///
  /// - Throws: `.invalid`, naming `--vault-addr`.
  package init(_ text: String) throws(DiscoveryError) {
    func invalid(_ reason: String) -> DiscoveryError {
      .invalid(option: "--vault-addr", reason: "\(quotedAddress(text)) \(reason)")
    }
    let scheme: RedirectTarget.Scheme
    if text.lowercased().hasPrefix("https://") {
      scheme = .https
    } else if text.lowercased().hasPrefix("http://") {
      scheme = .http
    } else {
      throw invalid("is not a URL; write https://host:port")
    }
    var rest = text.dropFirst("\(scheme.rawValue)://".count)
    if rest.hasSuffix("/") { rest.removeLast() }
    guard !rest.contains(where: { "/?#@".contains($0) }) else {
      throw invalid("has more than a host and a port; write https://host:port")
    }
    guard let (host, port) = hostAndPort(rest),
      let target = RedirectTarget(
        scheme: scheme, host: host, port: port ?? (scheme == .https ? 443 : 80))
    else { throw invalid("has no usable host and port") }
    self.target = target
  }
}

extension RedirectTarget {
  /// Whether the host is an address and not a name.
  var isNumeric: Bool { SocketAddress(numeric: host, port: port) != nil }
}

/// An error in the configuration of discovery, found before anything is asked.
package enum DiscoveryError: Error, Equatable, Sendable {
  /// The value of an option or a variable is not valid.
  case invalid(option: String, reason: String)
  /// A file that an option names cannot be read.
  case unreadable(option: String, path: String, reason: String)
  /// A file that an option names has the wrong content.
  case unfit(option: String, path: String, reason: String)
  /// A client certificate or its key cannot be read or used. `options` names the file that the
  /// error is about, or both.
  case credentials(options: String, TLSError)

  /// The options or variables that the error is about.
  var options: [String] {
    switch self {
    case .invalid(let option, _), .unreadable(let option, _, _), .unfit(let option, _, _): [option]
    case .credentials(let options, _): options.split(separator: ",").map(trimmed)
    }
  }

  /// One sentence for the operator: it names the option or the file, and says what is wrong.
  package var message: String {
    switch self {
    case .invalid(let option, let reason): "\(option): \(reason)"
    case .unreadable(let option, let path, let reason):
      "\(option): cannot read \(redactedPath(path)): \(reason)"
    case .unfit(let option, let path, let reason): "\(option): \(path): \(reason)"
    case .credentials(let options, let error): "\(options): \(error)"
    }
  }
}
