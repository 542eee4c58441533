import Sys
import TLS

/// A condition that some options need in order to have an effect, as `--log-path` needs
/// `--access-log`. An option without effect causes a warning. It causes an error instead if the
/// operator would be relying on a protection that is not there.
struct Requirement {
  let isMet: Bool
  /// Completes "has no effect …".
  let otherwise: String
  var warns: [OptionKey] = []
  var refuses: [OptionKey] = []

  func report(in settings: inout Settings) throws(CommandError) {
    let reason = "has no effect \(otherwise)"
    if let flag = refuses.first(where: { settings[$0] != nil }) {
      throw .conflict(flag.name, reason)
    }
    for setting in warns.compactMap({ settings[$0] }) { settings.warn(setting, reason) }
  }

  static func all(_ options: Options, environment: [String: String]) -> [Requirement] {
    let sockets = ActivatedSocket.all(environment: environment)
    // In `ExecStartPre=`, `--check-config` cannot see systemd's sockets, which only `ExecStart=`
    // gets. Assume that there may be a passthrough socket, to avoid a false warning.
    let areSocketsHidden = options.commands.checkConfig && environment["INVOCATION_ID"] != nil
    let mayHaveRelaySocket = areSocketsHidden || sockets.contains { $0.name == "passthrough" }
    var all = ofDiscovery(options)
    all += ofCommands(options)
    all += ofTLS(options)
    all += ofListeners(options, mayHaveRelaySocket: mayHaveRelaySocket)
    all += ofLimitsAndLogs(options)
    all += sockets.compactMap(ofActivatedSocket)
    return all
  }

  private static func ofDiscovery(_ options: Options) -> [Requirement] {
    let nodes = options.probes.vaultAddr
    let direct = options.probes.direct?.option
    let isPlain = { (url: String) in url.lowercased().hasPrefix("http:") }
    let targets = options.redirect.targetTemplate.map { [$0] } ?? nodes
    var probeFlags: [OptionKey] = [.probeInterval, .probeTimeout]
    // `--vault-cacert` has uses even without probes: `--diagnose` connects to the target, and the
    // file's roots help to verify the chain of `--cert-path`.
    if !options.commands.diagnose, options.tls.certPath.isEmpty {
      probeFlags.insert(.vaultCacert, at: 0)
    }
    return [
      Requirement(
        isMet: direct == nil, otherwise: "with \(direct ?? "")",
        warns: [
          .ip, .pollInterval, .checkid, .service, .activeTag, .select,
          .target, .datacenter, .namespace, .partition, .vanishGrace,
        ], refuses: [.requireTag, .verifyTarget]),
      Requirement(
        isMet: direct != nil || options.probes.verifyTarget,
        otherwise: "without --vault-addr, --vault-seed or --verify-target",
        warns: probeFlags, refuses: [.clusterId]),
      Requirement(
        isMet: nodes.isEmpty || !nodes.allSatisfy(isPlain),
        otherwise: "with http:// in each --vault-addr", refuses: [.vaultCacert]),
      Requirement(
        isMet: !targets.contains(where: isPlain),
        otherwise: "with http:// in --target-template or --vault-addr", refuses: [.https]),
      Requirement(
        isMet: options.consul.selector != .check,
        otherwise: "with --select check, or --checkid alone", warns: [.activeTag]),
    ]
  }

  private static func ofCommands(_ options: Options) -> [Requirement] {
    [
      Requirement(
        isMet: options.commands.printTarget || options.commands.diagnose,
        otherwise: "without --print-target or --diagnose", warns: [.json]),
      Requirement(
        isMet: !options.commands.diagnose, otherwise: "with --diagnose", warns: [.printTarget]),
    ]
  }

  private static func ofTLS(_ options: Options) -> [Requirement] {
    let tls = options.tls
    let needsCertificate = tls.clientVerify.value == .required
    return [
      Requirement(
        isMet: !tls.certPath.isEmpty, otherwise: "without --cert-path",
        warns: [
          .tlsPolicy, .tlsMin, .tlsCiphers, .tlsCiphersuites, .tlsGroups,
          .certWatch, .ticketKeyFile, .ticketKeyState, .allowDowngrade,
        ], refuses: [.clientCa]),
      Requirement(
        isMet: tls.ticketKeyFile == nil, otherwise: "with --ticket-key-file",
        warns: [.ticketKeyState]),
      // `--tls-ciphers` affects TLS 1.3 only if it has a security level, such as `@SECLEVEL=3`.
      Requirement(
        isMet: tls.policy.minimumVersion == .tls12 || tls.policy.ciphers.contains("@"),
        otherwise: "with --tls-policy modern or --tls-min 1.3", warns: [.tlsCiphers]),
      Requirement(
        isMet: tls.clientCa != nil, otherwise: "without --client-ca",
        warns: [.clientDepth, .clientVerify],
        refuses: [.clientCrl] + (needsCertificate ? [.clientVerify] : [])),
    ]
  }

  private static func ofListeners(_ options: Options, mayHaveRelaySocket: Bool) -> [Requirement] {
    [
      Requirement(
        isMet: options.listeners.proxyProtocol.value != .off, otherwise: "without --proxy-protocol",
        warns: [.proxyHeaderTimeout], refuses: [.proxyProtocolFrom]),
      Requirement(
        isMet: options.passthrough.passthroughListen != nil || mayHaveRelaySocket,
        otherwise: "without --passthrough-listen or systemd's passthrough socket",
        warns: [.passthroughProxyProtocol, .passthroughIdleTimeout]),
    ]
  }

  private static func ofLimitsAndLogs(_ options: Options) -> [Requirement] {
    [
      Requirement(
        isMet: options.failover.holdPolicy.isEnabled, otherwise: "with --hold 0",
        warns: [.holdMax]),
      Requirement(
        isMet: options.logging.accessLog.value, otherwise: "without --access-log",
        warns: [.logPath]),
      Requirement(
        isMet: options.limits.maxRequestLine.value <= options.limits.maxHead.value,
        otherwise: "above --max-head", warns: [.maxRequestLine]),
      Requirement(
        isMet: options.failover.effectiveStaleLimit == options.failover.staleLimit.value,
        otherwise: "below 2s, which is used instead", warns: [.staleLimit]),
    ]
  }

  /// A listener that gets its socket from systemd ignores the flags for its address and port.
  /// Setting the address flag is an error, because the address was meant to restrict who can
  /// connect. Setting `--port` is only a warning.
  private static func ofActivatedSocket(_ socket: ActivatedSocket) -> Requirement? {
    let addressFlags: [String: OptionKey] = [
      "https": .bind, "http": .bind, "admin": .admin, "health": .healthListen,
      "passthrough": .passthroughListen,
    ]
    guard let flag = addressFlags[socket.name] else { return nil }
    return Requirement(
      isMet: false,
      otherwise: "with systemd's socket `\(socket.name)`: set ListenStream= in its unit, run "
        + "`systemctl daemon-reload`, stop the service, restart the socket, and start the service",
      warns: flag == .bind ? [.port] : [], refuses: [flag])
  }
}
