package import Redirect
import Sys
package import TLS

/// All settings of discovery, fixed at the start.
package struct DiscoveryConfiguration: Sendable {
  package enum Source: Sendable {
    case consul(ConsulSettings)
    /// `--vault-addr`
    case nodes(NodeURLs)
    /// `--vault-seed`. With `requiresHTTPS`, an http leader is refused even if the seed is http.
    case seeds(NodeURLs, requiresHTTPS: Bool)
  }

  package var source: Source
  /// How long the last target is used while nothing confirms it; zero: without limit.
  package var staleLimit: Duration
  /// How long the target stays after Consul has deregistered it. With probes, a target that still
  /// reports itself active stays longer, until a listed node is active.
  package var vanishGrace: Duration
  package var targets: TargetGuard
  /// Whether to publish a `Route`, for the passthrough port.
  package var findsRoutes = false
  /// What the previous process saved in the state file.
  package var saved = SavedState(options: "")
  /// The state file's path, for messages.
  package var stateFile: String?
  /// This program's version, for `User-Agent`.
  package var version: String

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

  func makeSource(_ context: SourceContext, now: MonotonicTime) -> any MemberSource {
    switch source {
    case .consul(let settings): ConsulSource(settings.bounded(by: staleLimit), context)
    case .nodes(let urls): StaticSource(settings: urls)
    case .seeds(let urls, let https):
      SeedSource(
        urls, requiresHTTPS: https, leaders: saved.leaders.compactMap { URLParts($0).origin },
        now: now
      )
    }
  }

  /// The settings of `--vault-addr` or `--vault-seed`; nil with Consul.
  var urls: NodeURLs? {
    switch source {
    case .consul: nil
    case .nodes(let urls), .seeds(let urls, _): urls
    }
  }

  package var initialStatus: DiscoveryStatus {
    switch source {
    case .consul: DiscoveryStatus(source: .consul, isVerified: probeSettings != nil)
    case .nodes: DiscoveryStatus(source: .probe)
    case .seeds: DiscoveryStatus(source: .seed)
    }
  }

  /// The most descriptors that discovery has open at once, with all nodes probed in parallel. They
  /// are reserved, so that discovery still works when clients use all others. If there are more
  /// nodes than `assumedNodes`, the extra nodes compete with clients for descriptors.
  package var descriptorsMax: Int {
    switch source {
    case .consul(let source):
      let hosts = 1 + (source.verification == nil ? 0 : Self.assumedNodes)
      let lookups =
        findsRoutes || hosts > 1 ? Resolver.threadsMax : source.access.endpoints.count + 1
      return Self.ownDescriptors + Self.descriptorsOfANode * hosts + Self.descriptorsOfALookup
        * lookups
    case .nodes(let urls): return Self.descriptors(for: urls, learned: 0)
    case .seeds(let urls, _): return Self.descriptors(for: urls, learned: SeedSource.leadersMax)
    }
  }

  private static func descriptors(for urls: NodeURLs, learned: Int) -> Int {
    let names = urls.addresses.count { !$0.target.isNumeric }
    let nodes = urls.addresses.count - names + (names == 0 ? 0 : max(names, assumedNodes))
    return ownDescriptors + descriptorsOfANode * (nodes + learned)
      + descriptorsOfALookup * min(names + learned, Resolver.threadsMax)
  }

  /// The descriptors for libcurl's wakeup, and for the certificate files that a new connection
  /// reads.
  private static let ownDescriptors = 4
  /// The sockets reserved for each node. Its name may resolve to several addresses, so this allows
  /// for connections to two.
  private static let descriptorsOfANode = 2
  /// The sockets and the file that one getaddrinfo(3) opens. Each name has one lookup at a time.
  private static let descriptorsOfALookup = 3
  /// How many nodes are assumed to be in Consul's catalog or behind a name. A cluster usually has
  /// five.
  private static let assumedNodes = 16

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

  /// Whether any URL of `--vault-addr` or `--vault-seed` is https. True with Consul, where only
  /// https nodes are probed.
  var probesUseTLS: Bool { urls?.addresses.contains { $0.target.scheme == .https } ?? true }

  /// Nil if probes are off.
  package var probeSettings: ProbeSettings? {
    switch source {
    case .consul(let settings): settings.verification
    case .nodes(let urls), .seeds(let urls, _): urls.probes
    }
  }
}

/// An error in the configuration of discovery, found at the start.
package enum DiscoveryError: Error, Equatable, Sendable {
  case invalid(option: String, reason: String)
  case conflict(option: String, reason: String)
  case unreadable(option: String, path: String, reason: String)
  case invalidContent(option: String, path: String, reason: String)
  /// A client certificate or its key cannot be read or used. `options` names the file that the
  /// error is about, or both.
  case credentials(options: String, TLSError)

  var options: [String] {
    switch self {
    case .invalid(let option, _), .conflict(let option, _): [option]
    case .unreadable(let option, _, _), .invalidContent(let option, _, _): [option]
    case .credentials(let options, _): options.split(separator: ",").map(trimmed)
    }
  }

  /// One sentence for the operator: it names the option or the file, and says what is wrong.
  package var message: String {
    switch self {
    case .invalid(let option, let reason), .conflict(let option, let reason): "\(option): \(reason)"
    case .unreadable(let option, let path, let reason):
      "\(option): \(redacted(path)): \(reason)"
    case .invalidContent(let option, let path, let reason): "\(option): \(path): \(reason)"
    case .credentials(let options, let error): "\(options): \(error)"
    }
  }
}

/// Refuses addresses with a password, so that no error message quotes that password.
///
/// Call it with the whole list, before checking any item. The list is split at commas, so a part of
/// a password with a comma would look like an address of its own.
///
/// - Throws: `.invalid`, naming `option`.
package func refusePasswords(
  in addresses: [String], option: String
) throws(DiscoveryError) {
  // The path of a Unix socket may have any character.
  guard addresses.contains(where: { $0.contains("@") && !$0.lowercased().hasPrefix("unix:") })
  else { return }
  let hint = option.hasPrefix("CONSUL_") ? ", and put those into CONSUL_HTTP_AUTH" : ""
  throw .invalid(
    option: option, reason: "an address has an @; write it without a user and a password" + hint)
}
