import Discovery
import Frontend
import Sys
import TLS
import Telemetry

/// The checked configuration. Once it exists, only the operating system can still refuse something.
struct Configuration {
  /// Where the listeners get their sockets from, those for clients first.
  let places: [ListenerPlace]
  /// The TLS configuration; nil if the public listeners serve plain HTTP.
  let tls: TLSConfiguration?
  /// True if changed certificate files are reloaded without a signal.
  let watchesCredentials: Bool
  let proxyProtocol: ProxyPolicy
  let allowsUnsafeRedirects: Bool
  let discovery: DiscoveryConfiguration
  /// How long the health check still succeeds while no node is active.
  let healthGrace: Duration
  /// How long the health check still succeeds while neither Consul nor Vault answers; zero: as long
  /// as clients are sent to the last node.
  let healthStale: Duration
  /// Consul's address as configured, which the health check shows; nil if Consul is not used.
  let consulHostPort: String?
  let workers: Int
  let limits: FrontendLimits
  /// The number of connections that `limits` allows, and what it was calculated from.
  let connections: ConnectionBudget
  /// How long the process still accepts clients after it was told to stop.
  let drainDelay: Duration
  let accessLog: AccessLogMode
  let logLevel: Log.Level
  let logFormat: LogLine.Format
  let isLogDisabled: Bool
  let journalStream: String?

  /// Checks the options and calculates the limits.
  ///
  /// - Throws: one line that names the option or the file, with the exit code for wrong use or for
  ///   an unusable file.
  init(_ options: Options, environment: [String: String]) throws(StartupError) {
    let options = try options.withCredentials(from: environment)
    let (inherited, listening) = (options.inherited, options.listening)
    places = try ListenerPlace.all(options, environment: environment)
    tls = try TLSConfiguration(options)
    watchesCredentials = options.tls.certWatch == .on
    proxyProtocol = try ProxyPolicy(listening)
    allowsUnsafeRedirects = listening.allowUnsafeRedirects
    do {
      discovery = try DiscoveryConfiguration(options, environment: environment)
    } catch {
      throw StartupError(discovery: error)
    }
    healthGrace = options.discovery.healthGrace
    healthStale = options.discovery.healthStale
    consulHostPort =
      options.discovery.vaultAddr.isEmpty
      ? inherited.consulHostPort ?? environment["CONSUL_HTTP_ADDR"] : nil
    if tls != nil, !discovery.sendsToHTTPS, !listening.allowDowngrade {
      throw StartupError(
        exitCode: .configuration,
        message: "--cert-path: a TLS listener that redirects to http would send tokens in clear; "
          + "add --https (or https:// in --vault-addr), or --allow-downgrade to accept this")
    }
    workers = listening.workers ?? usableProcessors()
    let operations = places.count { $0.name != .public }
    var limits = FrontendLimits(options)
    if operations == 0 { limits.capacity.reservedConnections = 0 }
    connections = try ConnectionBudget(
      options, limits: limits, workers: workers, listeners: places.count, operations: operations,
      discovery: discovery.descriptorsMax)
    limits.capacity.connections = connections.connections
    // Held requests must leave slots for health checks, and for clients who get 503 at once.
    limits.capacity.heldRequests = min(
      limits.capacity.heldRequests, max(1, connections.connections / 2))
    self.limits = limits
    drainDelay = options.limits.drainDelay
    accessLog = AccessLogMode(listening)
    logLevel = [.warning, .info, .debug][min(inherited.verbose, 2)]
    logFormat = listening.logFormat
    isLogDisabled = inherited.logDisable
    journalStream = environment["JOURNAL_STREAM"]
  }

  /// Warnings about the limits, and about the certificates that are shown to Consul and Vault.
  var findings: [String] {
    guard connections.exceedsMemory, let fitting = connections.byMemory else {
      return discovery.findings
    }
    return discovery.findings + [
      "--max-connections: \(connections.connections) connections can take "
        + "more memory than there is; \(fitting) fit, at \(connections.bytesEach) bytes each"
    ]
  }
}
