import Configuration
import ProxyProtocol
import Sys
import TLS

/// The kind of load balancer in front of the redirectors, and what follows from it.
enum Balancer: String, CaseIterable {
  case nlb
  case classicELB = "classic-elb"
  case haproxy

  /// Follows an error about `--balancer`.
  static let choices =
    "give nlb for an AWS Network Load Balancer, classic-elb for a Classic ELB, and haproxy for any "
    + "other TCP load balancer with an HTTP health check, or for none. An ALB terminates TLS, so "
    + "use an NLB"

  static let missing = CommandError.usage(
    "--balancer", "missing; \(choices). To keep this host's settings, add --update")

  /// Longer than the load balancer takes to stop sending connections to a target whose health check
  /// fails, with the health check of `instructions`.
  var drainSeconds: Int {
    switch self {
    case .nlb: 60
    case .classicELB: 20
    case .haproxy: 15
    }
  }

  /// Whether the load balancer still sends connections when all targets are unhealthy.
  var failsOpen: Bool { self == .nlb }

  /// Whether its health checks begin with a PROXY header too. By default, such a load balancer checks
  /// the client port over HTTPS, since a health port before 4.1.0 accepts no header.
  var sendsProxyHeaderInChecks: Bool { self == .nlb }

  /// Nil if the load balancer can send a PROXY header that this mode accepts.
  func proxyProblem(with mode: ProxyProtocolMode) -> String? {
    switch (self, mode) {
    case (.nlb, .v1): "--proxy-protocol: an NLB sends only v2, so every client would be rejected"
    case (.classicELB, .v2):
      "--proxy-protocol: a Classic ELB sends only v1, so every client would be rejected"
    default: nil
    }
  }

  /// Nil unless the health check of `instructions` can never pass: an NLB's has no client certificate,
  /// and no TLS 1.3.
  ///
  /// - Parameter isNewHost: it has no stored command, so `--update` cannot run there.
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

  /// Nil unless the load balancer hides the addresses of the passthrough port's clients. An NLB can
  /// preserve them without a PROXY header. If we send Vault no header, it sees this host's address
  /// whatever the load balancer does.
  func addressProblem(in configuration: DaemonConfiguration) -> String? {
    guard self != .nlb, configuration.passthrough?.outbound != nil,
      configuration.proxyProtocol.mode == .off
    else { return nil }
    return "without --proxy-protocol, passthrough clients have the load balancer's address, so a "
      + "token that is bound to its subnet works for all of them; see \"Whose address Vault sees\" "
      + "in passthrough.md"
  }

  /// What is left to do at the load balancer.
  ///
  /// The reasons for an NLB's settings:
  ///
  /// - The default timeouts do not fit an interval of 5 s.
  /// - New connections arrive for 30 to 40 s after the unhealthy threshold, and for about 120 s
  ///   after a deregistration.
  /// - The default healthy threshold of 5 prolongs each restart.
  /// - The default range of success codes includes 307.
  /// - With the default draining interval of 0, a drain may lose connections.
  ///
  /// Both AWS load balancers need cross-zone balancing, because a zone's only redirector may be
  /// draining. It is off in a Classic ELB that was made by the API or the CLI. By user reports, a
  /// Classic ELB's HTTPS and SSL checks offer no ECDHE cipher, and so fail.
  ///
  /// HAProxy's `option ssl-hello-chk` counts as a failed handshake, so with few clients the status
  /// reports a failing listener. HAProxy 2.6 ignores `tcp-ut` in `default-server`.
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
  /// The port of the first listener with this name.
  func port(of name: Endpoint.Name) -> UInt16? {
    endpoints.first { $0.name == name }?.address.port
  }
}
