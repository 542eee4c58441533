import Configuration

/// Explains one of the setup command's defaults: a value that it gives to a flag that the operator
/// has left out.
struct SetupDefault: Equatable {
  static let pinReason =
    "Only this cluster gets clients. If you replace it, run set-up with --cluster-id NEW_ID."

  /// What implies the default, as messages name it: a flag such as `--pause`, or "the setup
  /// command".
  let option: String
  /// The arguments that turn the setting off, or nil if it cannot be turned off.
  let offSwitch: String?
  /// The comment above the setting in the environment file.
  let reason: String

  /// The defaults that suit the `given` settings. The caller lets given values override them.
  ///
  /// - Parameter pinned: The service's present `--cluster-id`, or nil if it has none.
  static func all(for given: Settings, behind balancer: Balancer, pauses: Bool, pinned: String?)
    -> HostSettings
  {
    var defaults = HostSettings()
    func add(
      _ key: OptionKey, _ value: String, by option: String, off: String? = nil, _ reason: String
    ) {
      let cause = SetupDefault(option: option, offSwitch: off, reason: reason)
      defaults.append(value, to: .option(key), origin: .implied(cause))
    }

    let command = "the setup command"
    let kind = "--balancer \(balancer.rawValue)"
    add(
      .verbose, "1", by: command, off: "--verbose=0",
      "Log info messages too, and not only warnings and errors.")
    add(
      .drainDelay, "\(balancer.drainSeconds)", by: kind, off: "--drain-delay 0",
      "A stop keeps serving until the load balancer (\(balancer.rawValue)) has moved on.")
    if !(given.usesProxyProtocol && balancer.sendsProxyHeaderInChecks) {
      add(
        .healthListen, ":8081", by: kind, "Health checks on this port never queue behind clients.")
    }
    if !balancer.failsOpen {
      add(
        .healthStale, "0", by: kind,
        "This load balancer serves nobody once all checks fail, so they pass while redirects work.")
    }
    if pauses {
      let off = "--unset pause"
      add(.admin, ":9090", by: "--pause", off: off, "The status page, /metrics and POST /pause.")
      add(
        .adminAllowRemote, "true", by: "--pause", off: off,
        "For --pause. The port has no authentication.")
    } else {
      add(.admin, "127.0.0.1:9090", by: command, "The status page and /metrics.")
    }
    if given[.certPath] != nil, given[.ticketKeyFile] == nil {
      add(
        .ticketKeyState, "/run/vault-redirector/ticket-keys", by: "--cert-path",
        "Clients resume their TLS sessions after a restart.")
    }
    if given[.passthroughListen] != nil {
      // Write `v2` although it is the daemon's default, so that the setting survives a downgrade to
      // a release with another default.
      add(
        .passthroughProxyProtocol, "v2", by: "--passthrough-listen",
        off: "--passthrough-proxy-protocol off",
        "Vault sees the address of each passthrough client.")
    }

    var probesNodes = given[.vaultAddr] != nil || given[.vaultSeed] != nil
    if !probesNodes {
      // Turn `--verify-target` on only for an https target, since it verifies a certificate.
      let template = given[.targetTemplate]?.value?.lowercased()
      let canVerify = template?.hasPrefix("https:") ?? (given[.https] != nil)
      if canVerify {
        add(
          .verifyTarget, "true", by: template == nil ? "--https" : "--target-template",
          off: "--verify-target=false",
          "Probes notice a failover before Consul does, and without it.")
      }
      let explicit = given.all.first { $0.key == .verifyTarget }
      probesNodes = explicit.map { !$0.isOff } ?? canVerify
    }
    // Keep the present pin. Otherwise this run would lose the pin while Vault is down, or would pin
    // another cluster that has taken over the nodes' addresses.
    if probesNodes, let pinned { add(.clusterId, pinned, by: command, pinReason) }
    return defaults
  }
}
