import Configuration
import ProxyProtocol
import Sys
import TLS

/// The value of `--balancer`: the kind of load balancer in front of the redirectors. It selects
/// defaults, checks of the settings, and the instructions for the operator.
enum Balancer: String, CaseIterable {
  case nlb
  case classicELB = "classic-elb"
  case haproxy

  /// The remedy for a missing or invalid `--balancer`.
  static let choices =
    "give nlb for an AWS Network Load Balancer, classic-elb for a Classic ELB, and haproxy for any "
    + "other TCP load balancer with an HTTP health check, or for none. An ALB terminates TLS, so "
    + "use an NLB"

  static let missing = CommandError.usage(
    "--balancer", "missing; \(choices). To keep this host's settings, add --update")

  /// The setup command's default for `--drain-delay`. It is longer than the load balancer takes to
  /// stop using an unhealthy host, if the health check is configured as `instructions` says.
  var drainSeconds: Int {
    switch self {
    case .nlb: 60
    case .classicELB: 20
    case .haproxy: 15
    }
  }

  /// Whether the load balancer still sends connections when all redirectors are unhealthy.
  var failsOpen: Bool { self == .nlb }

  /// Whether the load balancer, with PROXY protocol on, also sends the header in its health checks.
  /// If so, the setup command opens no health port by default, and the checks go to the client
  /// port. That is because the health port of releases before 4.1.0 accepts no header.
  var sendsProxyHeaderInChecks: Bool { self == .nlb }

  /// A message if the load balancer cannot send the PROXY version that `mode` requires, or else
  /// nil.
  func proxyProblem(with mode: ProxyProtocolMode) -> String? {
    switch (self, mode) {
    case (.nlb, .v1): "--proxy-protocol: an NLB sends only v2, so every client would be rejected"
    case (.classicELB, .v2):
      "--proxy-protocol: a Classic ELB sends only v1, so every client would be rejected"
    default: nil
    }
  }

  /// A message if the recommended health check can never pass with these settings, or else nil.
  ///
  /// For an NLB with PROXY protocol and no health port, `instructions` recommends an HTTPS check of
  /// the client port. That check sends no client certificate and does not support TLS 1.3, so it
  /// fails if the settings require either.
  ///
  /// - Parameter isNewHost: Whether the setup command has yet to configure this host. The remedy
  ///   then cannot use `--update`.
  func checkProblem(with settings: Settings, isNewHost: Bool = false) -> String? {
    guard sendsProxyHeaderInChecks, settings.usesProxyProtocol, settings[.healthListen] == nil,
      let tls = try? settings.tlsConfiguration(),
      tls.clients?.mode == .required || tls.policy.minimumVersion == .tls13
    else { return nil }
    let steps =
      isNewHost
      ? "Unless the NLB checks by TCP, repeat this command with `--health-listen :8081`, open that port "
        + "to the NLB, and let the NLB check HTTP on that port"
      : "First run `\(UpdateRemedy.command) --health-listen :8081` on every host, open that port to "
        + "the NLB, and move the NLB's check to HTTP on that port. Then repeat this command, with "
        + "that flag. A rollback must first undo these steps"
    return
      "an NLB's HTTPS check of the client port cannot pass with required client certificates, or "
      + "with TLS 1.3 alone. \(steps)"
  }

  /// A warning if Vault would see the load balancer's address instead of a passthrough client's.
  /// That happens if the redirector sends Vault a PROXY header, but gets none from the load
  /// balancer. Nil otherwise, and for an NLB, which can preserve client addresses without a header.
  func addressProblem(in configuration: DaemonConfiguration) -> String? {
    guard self != .nlb, configuration.passthrough?.outbound != nil,
      configuration.proxyProtocol.mode == .off
    else { return nil }
    return "without --proxy-protocol, passthrough clients have the load balancer's address, so a "
      + "token that is bound to its subnet works for all of them; see \"Whose address Vault sees\" "
      + "in passthrough.md"
  }

  /// The lines that tell the operator how to configure the load balancer.
  ///
  /// For an NLB, they override these defaults of AWS:
  ///
  /// - The timeouts, which do not fit a check interval of 5 s.
  /// - The healthy threshold of 5, which prolongs each restart.
  /// - The success codes, which include 307. A redirect would count as healthy.
  /// - The draining interval of 0, with which a drain may lose connections.
  ///
  /// An NLB still sends new connections for 30 to 40 s after a host becomes unhealthy, and for
  /// about 120 s after it is deregistered.
  ///
  /// Both AWS load balancers need cross-zone balancing, because a zone's only redirector may be
  /// draining. A Classic ELB has it off if the API or the CLI created the ELB.
  ///
  /// Avoid recommending these:
  ///
  /// - A Classic ELB's HTTPS and SSL checks. Users report that they fail for lack of an ECDHE
  ///   cipher.
  /// - HAProxy's `option ssl-hello-chk`. The daemon counts each such check as a failed handshake,
  ///   and with few clients it would report a failing listener.
  /// - `tcp-ut` in `default-server`, where HAProxy 2.6 ignores it.
  func instructions(for configuration: DaemonConfiguration) -> [String] {
    let port = configuration.port(of: .public) ?? 0
    let healthPort = configuration.port(of: .health)
    let checksOverTLS = healthPort == nil && configuration.tls != nil
    let check =
      "\(checksOverTLS ? "HTTPS" : "HTTP") port \(healthPort ?? port), /vault-redirector-health"
    let proxyMode = configuration.proxyProtocol.mode
    var lines: [String]
    switch self {
    case .nlb:
      lines = [
        "Add this host to a TCP target group on port \(port), with cross-zone load balancing.",
        "Check \(check): interval 5 s, timeout 4 s, both thresholds 2, success code 200.",
        "Do not terminate connections to unhealthy targets, and let them drain for 300 s.",
      ]
      if proxyMode != .off { lines.append("Turn PROXY v2 on, and client IP preservation off.") }
    case .classicELB:
      lines = [
        "Add this host to a TCP listener for instance port \(port).",
        "Turn connection draining and cross-zone load balancing on.",
        "Check \(check): interval 5 s, timeout 4 s, both thresholds 2.",
      ]
      if proxyMode != .off { lines.append("Enable the PROXY protocol for port \(port).") }
    case .haproxy:
      var defaults = "default-server check port \(healthPort ?? port) inter 5s fall 2"
      if proxyMode != .off { defaults += proxyMode == .v1 ? " send-proxy" : " send-proxy-v2" }
      let backend = [
        "mode tcp", "timeout connect 1s", "retries 3", "option redispatch 1",
        "option allbackups",
        "option httpchk GET /vault-redirector-health", "http-check expect status 200", defaults,
        "server NAME ADDRESS:\(port)", "server NAME-last ADDRESS:\(port) backup no-check",
      ]
      lines = ["Give HAProxy's backend these lines, with both `server` lines for each redirector:"]
      lines += backend.map { "  " + $0 }
    }
    if let healthPort {
      lines.append(
        "Let the load balancer through to port \(healthPort) too, in your security group or firewall."
      )
    }
    if self != .haproxy {
      lines.append("Keep an Auto Scaling group's health check type at EC2, not ELB.")
    }
    if let relayPort = configuration.port(of: .passthrough) {
      lines.append("Add a second TCP listener for port \(relayPort), with the same health check.")
    }
    return lines
  }
}

extension DaemonConfiguration {
  func port(of name: Endpoint.Name) -> UInt16? {
    endpoints.first { $0.name == name }?.address.port
  }
}
