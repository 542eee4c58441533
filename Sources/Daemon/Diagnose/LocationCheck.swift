import Discovery
import Redirect
import Sys

/// The redirect's `Location`, as an ordinary client on this host meets it.
struct LocationCheck: DiagnosticCheck {
  /// Nil without an active node.
  let target: RedirectTarget?
  let security: OutboundSecurity
  /// Whether all public listeners are on loopback, so that all clients are local.
  let listensOnLoopback: Bool

  private static let otherTarget = "choose another host with --target or --target-template"

  func run() -> [CheckResult] {
    guard let target else { return [] }
    let probe = LocationProbe(target: target, security: security)
    switch probe.resolve() {
    case .failure(let error):
      let remedy = "add the name to DNS, or \(Self.otherTarget)"
      return [.fail("location_address", "cannot resolve \(error.reason)", remedy: remedy)]
    case .success(let addresses):
      return [address(of: target, addresses)] + connection(to: target, probe.connect(to: addresses))
    }
  }

  private func address(of target: RedirectTarget, _ addresses: [SocketAddress]) -> CheckResult {
    let name = "location_address"
    let isNumeric = SocketAddress(numeric: target.host, port: 0) != nil
    let found = isNumeric ? "an IP address" : addresses.map(\.host).joined(separator: ", ")
    guard !listensOnLoopback, addresses.allSatisfy({ $0.isLoopback || $0.isUnspecified }) else {
      return .ok(name, "\(target.host) is \(found)")
    }
    guard isNumeric || target.host.lowercased() == "localhost" else {
      // Many hosts map their own name to loopback in /etc/hosts; DNS may have the real address.
      return .warn(
        name, "\(target.host) resolves to loopback on this host (\(found))",
        remedy: "check that clients resolve it to the node")
    }
    return .fail(
      name, "\(target.host) is loopback: remote clients are redirected to themselves",
      remedy: "\(Self.otherTarget); if all clients are local, use --bind 127.0.0.1")
  }

  private func connection(
    to target: RedirectTarget, _ outcome: LocationProbe.Outcome
  ) -> [CheckResult] {
    let (name, certificate) = ("location_connection", "location_certificate")
    let connected = CheckResult.ok(name, "\(target.authority) speaks \(target.scheme.rawValue)")
    switch outcome {
    case .unreachable(let reason):
      let remedy = "check the port and the firewall, or \(Self.otherTarget)"
      return [.fail(name, "\(target.origin): \(reason)", remedy: remedy)]
    case .wrongScheme where target.scheme == .http:
      let remedy = "add --https (-S), or write https:// in --target-template"
      return [
        .fail(name, "\(target.origin) redirects to http, but the node uses TLS", remedy: remedy)
      ]
    case .wrongScheme:
      let remedy = "enable TLS on the node, or remove --https (-S) or https:// in --target-template"
      return [.fail(name, "\(target.origin) does not speak TLS", remedy: remedy)]
    case .clientCertificateRequired(let reason):
      let remedy = "clients need a certificate too; the check of the node's is incomplete"
      return [connected, .warn(certificate, reason, remedy: remedy)]
    case .wrongName:
      let message = "the node's certificate is not valid for \(target.host)"
      let remedy = "add it to the subject alternative names, or \(Self.otherTarget)"
      return [connected, .fail(certificate, message, remedy: remedy)]
    case .unknownIssuer(let reason) where security.authorities == nil:
      let remedy = "clients need the node's CA; pass it with --vault-cacert to verify the chain"
      return [connected, .warn(certificate, reason, remedy: remedy)]
    case .unknownIssuer(let reason):
      let remedy = "check --vault-cacert or VAULT_CACERT, and that the node sends its whole chain"
      return [connected, .fail(certificate, reason, remedy: remedy)]
    case .invalidCertificate(let reason):
      return [
        connected, .fail(certificate, reason, remedy: "issue a new certificate for the node"),
      ]
    case .response(let status):
      let verified = CheckResult.ok(certificate, "valid for \(target.host)")
      return [connected] + (target.scheme == .https ? [verified] : []) + [health(status)]
    }
  }

  private func health(_ status: Int) -> CheckResult {
    let (name, message) = ("location_health", "/v1/sys/health responds with \(status)")
    let remedy = "the target must be the active node itself: \(Self.otherTarget)"
    return switch status {
    case 200: .ok(name, message)
    // A standby forwards requests, and a rate limit passes.
    case 429, 473: .warn(name, message + ": a standby, or a rate limit", remedy: remedy)
    default: .fail(name, message, remedy: remedy)
    }
  }
}
