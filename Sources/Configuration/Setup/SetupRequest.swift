import Sys
import TLS

/// The daemon's settings as given to `vault-redirector-setup`, completed by those that a production
/// service needs, and validated.
package struct SetupRequest {
  /// A setting that applies unless its flag is given.
  struct Default {
    let key: OptionKey
    let value: String
    /// Becomes a comment in the environment file.
    let reason: String
  }

  private static let commandFlags: [OptionKey] = [
    .checkConfig, .checkReplacement, .printTarget, .diagnose, .json, .version,
  ]

  let arguments: SetupArguments
  let host: SetupHost
  /// Without the defaults.
  let given: [Setting]
  let defaults: [Default]
  let options: Options
  /// With the paths as they were given, so that discovery can run before anything is installed.
  package let configuration: DaemonConfiguration

  init(
    _ arguments: SetupArguments, environment: [String: String], host: SetupHost
  ) throws(StartupError) {
    // The others describe this process, and not the service.
    let environment = environment.filter { name, _ in
      ["VAULT_", "BAO_", "CONSUL_"].contains(where: name.hasPrefix)
    }
    let given = Settings(arguments: arguments.daemonArguments, environment: environment)
    if let error = given.environmentError ?? given.errors.first { throw error }
    if let flag = Self.commandFlags.first(where: { given[$0] != nil }) {
      throw given.locate(.usage(flag, "is a command of vault-redirector, and no setting"))
    }
    self.arguments = arguments
    self.host = host
    self.given = given.all
    defaults = try Self.defaults(for: arguments, given, host: host).filter { candidate in
      !given.all.contains { $0.key == candidate.key }
    }
    var settings = Settings(
      arguments: defaults.map { "\($0.key)=\($0.value)" } + arguments.daemonArguments,
      environment: environment)
    if let error = settings.errors.first { throw error }
    do {
      options = try Options(&settings)
      configuration = try DaemonConfiguration(options, settings: settings)
      try Self.check(configuration, isPaused: !arguments.redirectors.isEmpty)
    } catch {
      throw settings.locate(error)
    }
  }

  private static func defaults(
    for arguments: SetupArguments, _ given: Settings, host: SetupHost
  ) throws(StartupError) -> [Default] {
    let balancer = arguments.balancer
    var defaults: [Default] = []
    func add(_ key: OptionKey, _ value: String, _ reason: String) {
      defaults.append(Default(key: key, value: value, reason: reason))
    }

    add(.verbose, "1", "Log each change of the active node.")
    add(
      .drainDelay, "\(balancer.drainSeconds)",
      "A stop keeps serving until the load balancer (\(balancer.rawValue)) has moved on.")
    let proxyProtocol = given[.proxyProtocol]?.value
    let usesProxyProtocol = proxyProtocol.map { Boolean(argument: $0)?.value != false } ?? false
    if !(usesProxyProtocol && balancer.sendsProxyHeaderInChecks) {
      add(.healthListen, ":8081", "Health checks on this port never queue behind clients.")
    }
    if !balancer.failsOpen {
      add(
        .healthStale, "0",
        "This load balancer serves nobody once all checks fail, so they pass while redirects work.")
    }
    if arguments.redirectors.isEmpty {
      add(.admin, "127.0.0.1:9090", "The status page and /metrics.")
    } else {
      add(.admin, ":9090", "The status page, /metrics and POST /pause.")
      add(.adminAllowRemote, "true", "For --pause. The port has no authentication.")
    }
    if given[.certPath] != nil, given[.ticketKeyFile] == nil {
      add(
        .ticketKeyState, "/run/vault-redirector/ticket-keys",
        "Clients resume their TLS sessions after a restart.")
    }

    var probesNodes = given[.vaultAddr] != nil || given[.vaultSeed] != nil
    if !probesNodes {
      // It verifies a certificate, which an http target does not have.
      let template = given[.targetTemplate]?.value?.lowercased()
      let canVerify = template?.hasPrefix("https:") ?? (given[.https] != nil)
      if canVerify {
        add(
          .verifyTarget, "true", "Probes notice a failover before Consul does, and without it.")
      }
      let explicit = given.all.first { $0.key == .verifyTarget }
      probesNodes = explicit.map { !$0.isOff } ?? canVerify
    }
    // A later run must not follow the addresses to another cluster, or forget it while it is down.
    let previous = try host.text(host.environmentFile) ?? ""
    if probesNodes, let id = EnvironmentFile.value(of: clusterVariable, in: previous) {
      add(.clusterId, id, clusterComment)
    }
    return defaults
  }

  static let clusterVariable = "VAULT_REDIRECTOR_CLUSTER_ID"
  static let clusterComment =
    "Only this cluster gets clients. If you replace it, run set-up with --cluster-id NEW_ID."

  private static func check(
    _ configuration: DaemonConfiguration, isPaused: Bool
  ) throws(StartupError) {
    if let tls = configuration.tls {
      do { _ = try tls.load(tickets: TicketKeyRing()) } catch {
        throw StartupError(tls: error, in: tls)
      }
    }
    if let error = HostCheck(configuration).errors.first { throw error }
    for endpoint in configuration.endpoints {
      if endpoint.unixAddress == nil, endpoint.address.port == 0 {
        throw .usage(endpoint.flags.last ?? "--port", "a service needs a fixed port, not 0")
      }
      if endpoint.unixAddress != nil, isPaused {
        throw .usage("--pause", "needs a TCP port as --admin, not a Unix socket")
      }
    }
  }
}
