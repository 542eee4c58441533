package import Discovery
package import Frontend
package import Passthrough
package import Redirect
package import ProxyProtocol
import Sys
package import TLS
package import Telemetry

/// The validated configuration. Loading the TLS files and binding the listeners can still fail.
package struct DaemonConfiguration {
  package let settings: Settings
  /// The listeners' endpoints, with the public ones first.
  package let endpoints: [Endpoint]
  /// Nil if the public listeners serve plain HTTP.
  package let tls: TLSConfiguration?
  /// Whether changed TLS files are reloaded without a signal.
  package let watchesCredentials: Bool
  package let proxyProtocol: ProxyPolicy
  /// Nil without a passthrough port.
  package let passthrough: PassthroughSettings?
  private let hasClientCA: Bool
  package let allowsUnsafeRedirects: Bool
  package let discovery: DiscoveryConfiguration
  /// How long the health check passes without an active node.
  package let healthGrace: Duration
  /// How long the health check passes while neither Consul nor a probe confirms the target. With
  /// zero, it passes as long as there is a target.
  package let healthStale: Duration
  package let hold: HoldPolicy
  /// Consul's address as configured, which the health check shows; nil if Consul is not used.
  package let consulHostPort: String?
  package let workers: Int
  package let limits: FrontendLimits
  /// The number of connections that `limits` allows, and what it was derived from.
  package let connections: ConnectionBudget
  /// How long the process keeps accepting clients after SIGTERM.
  package let drainDelay: Duration
  package let accessLog: AccessLogMode
  package let logLevel: Log.Level
  package let logFormat: LogLine.Format
  package let isLogDisabled: Bool

  /// - Throws: the first error, prefixed with the variable or the `@FILE` line that caused it.
  package init(_ settings: Settings) throws(CommandError) {
    if let error = settings.firstError { throw error }
    var settings = settings
    do {
      try self.init(try Options(&settings), settings: settings)
    } catch {
      throw settings.locate(error)
    }
  }

  init(_ options: Options, settings: Settings) throws(CommandError) {
    self.settings = settings
    let environment = Environment(settings.environment)
    endpoints = try Endpoint.all(options, environment: settings.environment)
    tls = try options.tlsConfiguration(settings)
    watchesCredentials = options.tls.certWatch.value
    proxyProtocol = try options.listeners.proxyPolicy()
    allowsUnsafeRedirects = options.redirect.allowUnsafeRedirects
    let relays = endpoints.contains { $0.name == .passthrough }
    hasClientCA = options.tls.clientCa != nil
    var discovery = try DiscoveryConfiguration(options, environment: environment)
    discovery.findsRoutes = relays
    discovery.saved = SavedState(options: settings.discoveryDigest(options, environment))
    // systemd separates several directories by colons.
    let directory = environment["STATE_DIRECTORY"]?.split(separator: ":").first
    discovery.stateFile = options.failover.stateFile?.path ?? directory.map { "\($0)/state.json" }
    self.discovery = discovery
    healthGrace = options.failover.healthGrace.value
    healthStale = options.failover.healthStale.value
    hold = options.failover.holdPolicy
    consulHostPort =
      options.probes.direct == nil
      ? options.consul.consulHostPort ?? environment["CONSUL_HTTP_ADDR"] : nil
    if tls != nil, !discovery.redirectsToHTTPS, !options.redirect.allowDowngrade {
      throw CommandError(
        exitCode: .configuration,
        message: "--cert-path: a TLS listener that redirects to http would send tokens in clear; "
          + "add --https (or https:// in --vault-addr), or --allow-downgrade to accept this",
        flags: ["--cert-path"])
    }
    workers = options.listeners.workers?.value ?? usableProcessors()
    var limits = FrontendLimits()
    options.limits.apply(to: &limits)
    options.timeouts.apply(to: &limits.timeouts)
    options.shutdown.apply(to: &limits.timeouts)
    let reserved = endpoints.count { $0.name == .admin || $0.name == .health }
    if reserved == 0 { limits.capacity.reservedConnections = 0 }
    connections = try ConnectionBudget(
      options, limits: limits, workers: workers, listeners: endpoints.count,
      reservedListeners: reserved, discovery: discovery.descriptorsMax, relays: relays)
    limits.capacity.connections = connections.connections
    // Held requests may take at most half of the connection slots. The rest are needed for health
    // checks, and for clients that get 503 at once.
    limits.capacity.heldRequests = min(
      options.failover.holdMax.value, max(1, connections.connections / 2))
    self.limits = limits
    passthrough = relays ? PassthroughSettings(options, inbound: proxyProtocol, connections) : nil
    drainDelay = options.shutdown.drainDelay.value
    accessLog = options.logging.accessLogMode
    logLevel = options.logging.level
    logFormat = options.logging.logFormat.value
    isLogDisabled = options.logging.logDisable
  }

  package var stateFile: String? { discovery.stateFile }
  package var probesNodes: Bool { discovery.probeSettings != nil }

  package var environment: [String: String] { settings.environment }

  /// Whether systemd owns every `public` socket, so that the ports stay open during a restart, and
  /// new clients wait. The passthrough port does not count.
  package var hasActivatedClientPorts: Bool {
    endpoints.allSatisfy { endpoint in
      if case .activated = endpoint.source { true } else { endpoint.name != .public }
    }
  }

  /// The digest of all the operator's settings, by which a quick restart detects a change. It is
  /// part of the stored format of `RestartPermit`.
  package var settingsDigest: String {
    let variables = clientVariables.map { "\($0.name)=\($0.value)" }
    let bytes = Array((settings.arguments + variables).joined(separator: "\0").utf8)
    return sha256Text(bytes.span)
  }

  /// This variable makes the daemon exit with 71 if systemd passes no client socket. The setup
  /// command sets it, because that command configures the client port only in the socket unit.
  /// Without the socket, the daemon would listen on the default port, 8080.
  ///
  /// The name lacks the prefix `VAULT_REDIRECTOR_`, because a variable with that prefix is refused
  /// unless it names an option.
  package static let socketOnlyVariable = "REDIRECTOR_SOCKET_ONLY"

  /// Only the daemon calls this check, because no other command gets the sockets.
  ///
  /// - Throws: if `socketOnlyVariable` is set and systemd has passed no client socket. The daemon
  ///   would otherwise listen on `--port`, where no client connects.
  package func requireClientSocket() throws(CommandError) {
    guard environment[Self.socketOnlyVariable] == "1", !hasActivatedClientPorts else { return }
    throw CommandError(
      exitCode: .osError,
      message: "systemd has passed no socket for clients, and \(Self.socketOnlyVariable) is set; "
        + "check that `systemctl show -p Listen vault-redirector.socket` has the clients' port, and "
        + "run: systemctl restart vault-redirector.socket vault-redirector.service")
  }

  /// Warnings about options, limits, and TLS towards Consul and Vault.
  package var warnings: [String] {
    settings.warnings + discovery.warnings + passthroughTradeOffs.map(\.description)
      + [memoryWarning].compactMap(\.self)
  }

  package var memoryWarning: String? {
    guard connections.exceedsMemory, let fitting = connections.byMemory else { return nil }
    return "--max-connections: \(connections.connections) connections can take "
      + "more memory than there is; \(fitting) fit, at \(connections.bytesEach) bytes each"
  }

  package var passthroughTradeOffs: [PassthroughTradeOff] {
    guard let passthrough else { return [] }
    var tradeOffs: [PassthroughTradeOff] = []
    if passthrough.outbound == nil { tradeOffs.append(.noProxyHeader) }
    if hasClientCA { tradeOffs.append(.noClientCA) }
    return tradeOffs
  }
}
