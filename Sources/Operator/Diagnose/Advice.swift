import Configuration
import Discovery

/// A risk that the diagnosis points out, with its remedy. The risk comes from a recommended setting
/// that is missing, a setting that has a cost, or Vault's storage backend. Nothing is broken yet,
/// so advice changes neither the report's status nor the exit code. The properties are the JSON
/// keys.
///
/// The setup command prints advice too, except in a dry run. `vault-redirector --diagnose`, run
/// directly, gives only the advice on the passthrough port.
struct Advice: Codable, Equatable {
  /// A stable name for scripts.
  let check: String
  let message: String
  let remedy: String

  /// The advice on the service's settings and on Vault's storage.
  ///
  /// - Parameters:
  ///   - cluster: The ID of the target's cluster, or nil if it is unknown.
  ///   - storage: The target's storage backend, or nil if it is unknown.
  static func all(
    for configuration: DaemonConfiguration, cluster: String?, storage: Storage?
  ) -> [Advice] {
    var advice: [Advice] = []
    if !configuration.probesNodes {
      advice.append(
        Advice(
          check: "verify_target",
          message: "only Consul is watched, so calls fail until it has noticed a failover, which "
            + "takes longest when its own leader goes down too",
          remedy: "add --verify-target, which needs --https, and --vault-cacert for a private CA"))
    }
    if configuration.drainDelay == .zero {
      advice.append(
        Advice(
          check: "drain_delay",
          message: "there is no drain delay, so a reboot fails the calls that the load balancer "
            + "still sends here",
          remedy: "set --drain-delay: 60 behind an NLB, 20 behind a Classic ELB, 15 behind HAProxy")
      )
    }
    if configuration.discovery.probeSettings?.clusterID == nil {
      let needs = configuration.probesNodes ? "" : ", which needs --verify-target"
      advice.append(
        Advice(
          check: "cluster_id",
          message: "no cluster is pinned, so clients and their tokens can follow the addresses to "
            + "another one",
          remedy: "set --cluster-id \(cluster ?? "to the ID that `vault status` shows")\(needs)"))
    }
    if storage == .dynamodb, configuration.probesNodes {
      advice.append(
        Advice(
          check: "dynamodb",
          message: "Vault stores its data in DynamoDB, where the probes can use up a provisioned "
            + "table's reads, and an election then fails",
          remedy: "give the table on-demand capacity (PAY_PER_REQUEST); see \"DynamoDB storage\" "
            + "in prepare.md. The diagnosis cannot see the table's mode, so this line stays"))
    }
    if storage == .consul, configuration.hold == .standard {
      advice.append(
        Advice(
          check: "hold",
          message: "Vault stores its data in Consul, where an election after a crash can outlast "
            + "the default hold",
          remedy: "add --hold 50, and give clients a timeout of 60 s"))
    }
    if storage == .postgresql {
      advice.append(
        Advice(
          check: "postgresql",
          message: "Vault stores its data in PostgreSQL, where held requests can use up the "
            + "database's connections, and a new leader then seals itself",
          remedy: "keep the number of nodes times max_parallel below the connections that the "
            + "database has free, and give OpenBao transaction_max_parallel too; see "
            + "\"PostgreSQL storage\" in prepare.md. The diagnosis cannot see the nodes' "
            + "settings, so this line stays"))
    }
    return advice
  }

  /// Advises that Vault's unit on this host should pause the redirectors before Vault stops. Nil if
  /// the unit's first `ExecStop=` already does.
  static func pause(in unit: SystemdUnit) -> Advice? {
    let programs = unit.commands("ExecStop").compactMap(\.first)
    let position = programs.firstIndex { $0.hasSuffix(PauseDropIn.program) }
    if position == 0 { return nil }
    let fault =
      position == nil ? "does not pause the redirectors" : "pauses the redirectors too late"
    return Advice(
      check: "pause",
      message: "\(unit.name) \(fault), so its stop fails the calls that are just reaching it",
      remedy: "run `\(UpdateRemedy.command) --pause NAME`, or make vault-redirector-pause the "
        + "first ExecStop= as in pause-redirectors.conf, and run `systemctl daemon-reload`")
  }
}

extension Advice {
  /// The advice on a passthrough setting. Each remedy changes both Vault and the redirectors. It
  /// says which to change first, because the wrong order would make requests fail.
  init(_ tradeOff: PassthroughTradeOff) {
    switch tradeOff {
    case .noProxyHeader:
      self.init(
        check: "passthrough_proxy_protocol", message: "\(tradeOff)",
        remedy: "if Vault must see each client's address, first give every node's listener "
          + "proxy_protocol_behavior = \"allow_authorized\", with all redirectors in "
          + "proxy_protocol_authorized_addrs, and restart the nodes one at a time. Only then set "
          + "--passthrough-proxy-protocol v2")
    case .noClientCA:
      self.init(
        check: "passthrough_client_ca", message: "\(tradeOff)",
        remedy: "if these clients need a certificate too, Vault must ask for it. Its "
          + "tls_require_and_verify_client_cert applies to every client of a listener, so first "
          + "give the redirectors VAULT_CLIENT_CERT and VAULT_CLIENT_KEY for their probes. Or admit "
          + "only trusted hosts to the passthrough port")
    }
  }
}
