import Discovery
import Redirect
import Sys

/// Visits the redirect's `Location` as an ordinary client on this host would, and checks its
/// address, connection, certificate and health.
///
/// Two faults of the node's certificate are only warnings:
///
/// - An unknown CA, if no CA is configured.
/// - A certificate for another name, if `VAULT_TLS_SERVER_NAME` is set and clients can use the
///   passthrough port.
struct LocationCheck: DiagnosticCheck {
  /// A reserved name (RFC 6761) to send as `Host`, to detect a proxy that routes by that header. A
  /// proxy has no route for the name, while Vault accepts any name.
  private static let foreignHost = "vault-redirector.invalid"

  let table: NodeTable
  let nodeNameRemedy: NodeNameRemedy?
  let security: OutboundSecurity
  let servesTLS: Bool
  /// Whether there is a passthrough port.
  let relays: Bool
  /// Whether all public listeners are on loopback, so that all clients are local.
  let listensOnLoopback: Bool

  /// A remedy: which settings to change, so that clients are sent to another host.
  private var otherTarget: String {
    let hint = nodeNameRemedy.map { ": \($0.text)" } ?? ""
    return switch table.status.source {
    case .consul: "choose another host with --target or --target-template" + hint
    case .probe: "change --vault-addr or --target-template"
    case .seed: "change the node's api_addr or --target-template"
    }
  }

  /// The settings that determine the target's scheme, for a remedy.
  private var scheme: String {
    switch table.status.source {
    case .consul: "--https (-S) or --target-template"
    case .probe: "--vault-addr or --target-template"
    case .seed: "the node's api_addr or --target-template"
    }
  }

  func run() -> [CheckResult] {
    guard let target = table.node?.target else { return [] }
    let probe = LocationProbe(target: target, security: security)
    switch probe.resolve() {
    case .failure(let error):
      let remedy = "add the name to DNS, or \(otherTarget)"
      return [.fail("location_address", "cannot resolve \(error.reason)", remedy: remedy)]
    case .success(var addresses):
      // If the target's name resolves only to loopback, this host's /etc/hosts may be the cause.
      // Remote clients would then connect to the node's real address. To test what they would see,
      // first try the address that the probes use.
      let probed = table.status.targetAddresses.first.flatMap {
        SocketAddress(numeric: $0, port: 0)
      }
      if target.dependsOnResolver, addresses.allSatisfy(\.isLoopback), table.status.isVerified,
        let probed, !probed.isLoopback
      {
        addresses.insert(probed, at: 0)
      }
      let outcome = probe.connect(to: addresses)
      var results = [address(of: target, addresses)] + connection(to: target, outcome)
      if case .response(.active, _, _) = outcome {
        results += firstHost(at: target, probe, addresses)
      }
      return results
    }
  }

  /// Warns if a proxy in front of the node routes by the `Host` header. After a redirect, the CLIs
  /// and agents still send the `Host` that they sent to the redirector. Such a proxy fails their
  /// requests, although curl works.
  private func firstHost(
    at target: RedirectTarget, _ probe: LocationProbe, _ addresses: [SocketAddress]
  ) -> [CheckResult] {
    let problem: String
    switch probe.connect(to: addresses, keepingHost: Self.foreignHost) {
    case .response(.unexpected, let text, _): problem = "the response is not Vault's (\(text))"
    case .unreachable(let reason): problem = "there is no response (\(reason))"
    default: return []
    }
    return [
      .warn(
        "location_host",
        "with `Host: \(Self.foreignHost)` at \(target.origin), \(problem); the CLIs and agents keep "
          + "their first Host after a redirect, so they fail unless the proxy there routes the load "
          + "balancer's name and port",
        remedy: "route to the nodes by TCP or SNI, and not by the Host header")
    ]
  }

  private func address(of target: RedirectTarget, _ addresses: [SocketAddress]) -> CheckResult {
    let name = "location_address"
    let isNumeric = SocketAddress(numeric: target.host, port: 0) != nil
    let found = isNumeric ? "an IP address" : addresses.map(\.host).joined(separator: ", ")
    let isLocal = addresses.allSatisfy { $0.isLoopback || $0.isUnspecified }
    guard !listensOnLoopback, isLocal else {
      return .ok(name, "\(target.host) is \(found)")
    }
    guard !target.dependsOnResolver else {
      // Many hosts map their own name to loopback in /etc/hosts; DNS may have the real address.
      return .warn(
        name, "\(target.host) resolves to loopback on this host (\(found))",
        remedy: "check that clients resolve it to the node, and " + hostsRemedy)
    }
    return .fail(
      name, "\(target.host) is loopback: remote clients are redirected to themselves",
      remedy: "\(otherTarget); if all clients are local, use --bind 127.0.0.1")
  }

  private func connection(
    to target: RedirectTarget, _ outcome: LocationProbe.Outcome
  ) -> [CheckResult] {
    let name = "location_connection"
    let certificate = "location_certificate"
    let connected = CheckResult.ok(name, "\(target.authority) speaks \(target.scheme.rawValue)")
    switch outcome {
    case .unreachable(let reason):
      let remedy = "check the port and the firewall, or \(otherTarget)"
      return [.fail(name, "\(target.origin): \(reason)", remedy: remedy)]
    case .noCABundle(let reason):
      return [.fail(name, "\(target.origin): \(reason)", remedy: ClusterCheck.caBundleRemedy)]
    case .wrongScheme where target.scheme == .http:
      let remedy = "choose https with \(scheme)"
      return [
        .fail(name, "\(target.origin) redirects to http, but the node uses TLS", remedy: remedy)
      ]
    case .wrongScheme:
      let remedy = "enable TLS on the node, or choose http with \(scheme)"
      return [.fail(name, "\(target.origin) does not speak TLS", remedy: remedy)]
    case .clientCertificateRequired(let reason):
      let remedy = "clients need a certificate too; the check of the node's is incomplete"
      return [connected, .warn(certificate, reason, remedy: remedy)]
    case .commonNameOnly:
      let message = "the node's certificate has only a common name, which Vault's CLI rejects"
      let remedy = "issue one with \(target.host) as a subject alternative name"
      return [connected, .fail(certificate, message, remedy: remedy)]
    // Only warn that the certificate lacks the node's name. The nodes may share one certificate on
    // purpose, as in HashiCorp's modules for AWS. Clients can then still use the passthrough port.
    case .wrongName where relays && security.serverName != nil:
      let message =
        "the node's certificate is valid for \(security.serverName ?? ""), and not for "
        + "\(target.host), so clients need the passthrough port"
      let remedy = "send clients there; for redirects, \(otherTarget)"
      return [connected, .warn(certificate, message, remedy: remedy)]
    case .wrongName(let reason):
      let message = "the node's certificate is not valid for \(target.host): \(reason)"
      let remedy = "add it to the subject alternative names, or \(otherTarget)"
      return [connected, .fail(certificate, message, remedy: remedy)]
    case .unknownIssuer(let reason) where security.authorities == nil:
      let remedy = "clients need the node's CA; pass it with --vault-cacert to verify the chain"
      return [connected, .warn(certificate, reason, remedy: remedy)]
    case .unknownIssuer(let reason):
      let remedy = "check --vault-cacert or VAULT_CACERT, and that the node sends its whole chain"
      return [connected, .fail(certificate, reason, remedy: remedy)]
    case .expiredCertificate(let reason):
      return [connected, .fail(certificate, reason, remedy: ClusterCheck.expiryRemedy)]
    case .invalidCertificate(let reason):
      return [
        connected, .fail(certificate, reason, remedy: "issue a new certificate for the node"),
      ]
    case .response(let state, let text, let cluster):
      let verified = CheckResult.ok(certificate, "valid for \(target.host)")
      let downgrade = CheckResult.warn(
        name, "redirects lead from https to http, which Vault's CLI and Go clients refuse",
        remedy: "enable TLS on the node, and remove --allow-downgrade")
      let transport =
        switch target.scheme {
        case .https: [connected, verified]
        case .http where servesTLS: [downgrade]
        case .http: [connected]
        }
      return transport + [health(state, text, cluster: cluster)]
    }
  }

  /// The cluster ID of the node that discovery chose, or nil if it is unknown. Without probes,
  /// discovery does not have the ID, so this asks the node at its address in Consul.
  private var discoveredCluster: String? {
    guard table.cluster == nil, let address = table.registeredAddress, let node = table.node else {
      return table.cluster
    }
    return LocationProbe(target: node.target, security: security).cluster(at: address)
  }

  private func health(_ state: NodeState, _ text: String, cluster: String?) -> CheckResult {
    let name = "location_health"
    let message = "/v1/sys/health there: \(text)"
    let caution = table.status.source == .seed ? issuerCaution : ""
    let remedy = "the target must be the active node itself: \(otherTarget)\(caution)"
    if let cluster, let ours = discoveredCluster, cluster != ours {
      return .fail(
        name, "the target is in the cluster \(cluster), and not in \(ours)", remedy: remedy)
    }
    return switch state {
    case .active: .ok(name, message)
    // These only warn, because a standby forwards requests, and a rate limit is temporary.
    case .standby, .performanceStandby, .rateLimited: .warn(name, message, remedy: remedy)
    default: .fail(name, message, remedy: remedy)
    }
  }
}

extension RedirectTarget {
  /// Whether the target has a DNS name, which clients may resolve differently than this machine
  /// does. False for an IP address and for `localhost`.
  var dependsOnResolver: Bool {
    SocketAddress(numeric: host, port: 0) == nil && host.lowercased() != "localhost"
  }
}
