import Configuration

/// Why set-up gives a flag a value that the operator has not given.
struct SetupDefault: Equatable {
  static let pinReason =
    "Only this cluster gets clients. If you replace it, run set-up with --cluster-id NEW_ID."

  /// Becomes a comment in the environment file.
  let reason: String

  /// What a production service needs beside the `given` settings.
  static func all(for given: Settings, behind balancer: Balancer, pauses: Bool, pinned: String?)
    -> HostSettings
  {
    var defaults = HostSettings()
    func add(_ key: OptionKey, _ value: String, _ reason: String) {
      defaults.append(value, to: .option(key), origin: .implied(SetupDefault(reason: reason)))
    }

    add(.verbose, "1", "Log info messages too, and not only warnings and errors.")
    add(
      .drainDelay, "\(balancer.drainSeconds)",
      "A stop keeps serving until the load balancer (\(balancer.rawValue)) has moved on.")
    if !(given.usesProxyProtocol && balancer.sendsProxyHeaderInChecks) {
      add(.healthListen, ":8081", "Health checks on this port never queue behind clients.")
    }
    if !balancer.failsOpen {
      add(
        .healthStale, "0",
        "This load balancer serves nobody once all checks fail, so they pass while redirects work.")
    }
    if !pauses {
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
    if given[.passthroughListen] != nil {
      // Written although it is the default, so that a rollback keeps it.
      add(.passthroughProxyProtocol, "v2", "Vault sees the address of each passthrough client.")
    }

    var probesNodes = given[.vaultAddr] != nil || given[.vaultSeed] != nil
    if !probesNodes {
      // `--verify-target` verifies a certificate, which an http target does not have.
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
    if probesNodes, let pinned { add(.clusterId, pinned, pinReason) }
    return defaults
  }
}
