import Configuration
import Discovery

/// A setting that `vault-redirector-setup` would have made, and what is lost without it. Nothing is
/// broken, so advice changes neither the status nor the exit code. Its properties are the JSON keys.
struct Advice: Codable, Equatable {
  /// A stable name for scripts.
  let check: String
  let message: String
  let remedy: String

  /// - Parameter cluster: the ID of the target's cluster, if that is known.
  static func all(for configuration: DaemonConfiguration, cluster: String?) -> [Advice] {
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
    return advice
  }

  /// For a local unit of Vault.
  static func pause(in unit: SystemdUnit) -> Advice? {
    let programs = unit.commands("ExecStop").compactMap(\.first)
    let position = programs.firstIndex { $0.hasSuffix(PauseDropIn.program) }
    if position == 0 { return nil }
    let fault =
      position == nil ? "does not pause the redirectors" : "pauses the redirectors too late"
    return Advice(
      check: "pause",
      message: "\(unit.name) \(fault), so its stop fails the calls that are just reaching it",
      remedy: "run vault-redirector-setup with --pause, or make vault-redirector-pause the first "
        + "ExecStop= as in pause-redirectors.conf, and run `systemctl daemon-reload`")
  }
}
