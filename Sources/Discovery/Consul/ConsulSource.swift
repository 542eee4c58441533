import Redirect
import Sys

/// The member source for Consul, which `Inventory` calls. This folder queries Consul for Vault's
/// service (`ConsulWatch`), and turns each response into a `MemberList` (Catalog.swift).
///
/// - An *instance* is one registration of the service. The *catalog* holds all registrations.
/// - An *agent* is a Consul process at a configured address. If the first agent fails, the others
///   are *fallbacks*.
/// - A *blocking query* sends the last response's *index*. Consul then responds at the next change,
///   or when the query's *wait* is over.
/// - *Vault's own check* is the health check that Vault registers. It passes on any unsealed node.
struct ConsulSource: MemberSource {
  private let settings: ConsulSettings
  private let context: SourceContext
  private var watch: ConsulWatch
  /// How many more queries must fail before each configured Consul agent has been tried once; 0
  /// once Consul has returned a list.
  private var untried: Int
  /// Whether the token file is being read because of a reload. `handle(token:now:)` logs a read
  /// error only in that case.
  private var isReloading = false

  init(_ settings: ConsulSettings, _ context: SourceContext) {
    self.settings = settings
    self.context = context
    watch = ConsulWatch(settings, userAgent: context.userAgent)
    untried = settings.access.endpoints.count
  }

  var isRegistry: Bool { true }
  var faults: Set<DiscoveryFault> { watch.faults }
  var nextAt: MonotonicTime? { watch.isOpen ? nil : watch.nextAt }

  func hosts(_ dns: DNSCache) -> [String] {
    settings.access.endpoints.filter { $0.unixSocket == nil }.map(\.host)
      .filter { SocketAddress(numeric: $0, port: 0) == nil }
  }

  func isComplete(_ dns: DNSCache) -> Bool { untried == 0 }

  mutating func request(now: MonotonicTime) -> OutboundRequest? { watch.request(now: now) }

  mutating func handle(_ result: OutboundResult, now: MonotonicTime) -> SourceUpdate? {
    let outcome = watch.handle(result, now: now, random: context.random())
    context.metrics.update { [watch] in
      $0.knowsLeader = watch.freshness?.knowsLeader
      $0.lastContact = watch.freshness?.lastContact
    }
    switch outcome {
    case .repeating:
      context.log.debug(.consulResponseStale, "consul's response is stale; querying its leader")
      return nil
    case .failure(let reason):
      untried = max(0, untried - 1)
      return .failure(reason)
    case .instances(let entries, let completeness, let warning):
      untried = 0
      var list = MemberList(entries, rules: settings.rules)
      list.completeness = completeness
      list.warning = warning
      list.index = watch.index
      if entries.isEmpty { list.hint = emptyHint }
      return .members(list)
    }
  }

  mutating func reload(now: MonotonicTime) {
    watch.reload(now: now)
    isReloading = true
  }

  var tokenFileDue: String? { watch.tokenFileDue }

  mutating func handle(token: Result<String, DiscoveryError>, now: MonotonicTime) {
    watch.handle(token: token, now: now)
    defer { isReloading = false }
    guard isReloading, let error = watch.tokenError else { return }
    context.log.warning(
      .consulTokenReloadFailed, "cannot reload consul's token; keeping the old one",
      metadata: ["reason": "\(error)"])
  }

  /// The possible causes of an empty list. ACLs are always named, even if the response says that
  /// the default policy is `allow`: that is only the agent's setting, and Consul's servers may
  /// still deny access.
  private var emptyHint: String {
    let service = looksLikeKey(settings.service) ? "***" : sanitized(settings.service)
    var causes = [
      "the name is wrong", "Vault is not up", "its consul agents are stopped",
      "Vault has no service_registration block", "Vault has left consul at a SIGHUP",
    ]
    if settings.access.token != .none {
      causes.append("the token lacks service:read and node:read")
    } else {
      causes.append(
        "consul has ACLs, and neither CONSUL_HTTP_TOKEN nor CONSUL_HTTP_TOKEN_FILE is set")
    }
    return "consul lists no instance of --service \(service): " + causes.joined(separator: ", or ")
  }
}

/// A service in Consul, watched with blocking queries.
package struct ConsulSettings: Sendable {
  package var access: ConsulAccess
  /// The service's name, of 1 to 253 bytes.
  package var service: String
  package var rules: SelectionRules
  /// The time between two queries if Consul gives no index to block on.
  package var pollInterval: Duration
  /// How long Consul may hold a query while nothing changes. Consul adds up to a sixteenth as
  /// jitter.
  package var wait: Duration
  /// `--verify-target`; nil if Consul's catalog is trusted without a probe.
  package var verification: ProbeSettings?
  /// The upper limit for the back-off after a failure. It also limits the timeout of a query to
  /// Consul's leader. While Consul has no leader, that query takes seconds to fail, which could use
  /// up a short `--stale-limit`.
  var retryTimeMax = Backoff.limit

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

  /// These settings with shorter waits, so that a working Consul confirms the target before
  /// `--stale-limit` is over.
  func bounded(by staleLimit: Duration) -> ConsulSettings {
    guard staleLimit > .zero else { return self }
    var copy = self
    copy.wait = min(wait, staleLimit / 2)
    copy.pollInterval = min(pollInterval, staleLimit / 2)
    // A blocking query, a back-off and a query to Consul's leader must together fit in
    // `staleLimit`.
    copy.retryTimeMax = min(retryTimeMax, staleLimit / 5)
    return copy
  }
}
