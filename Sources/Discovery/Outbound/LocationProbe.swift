package import Redirect
package import Sys

/// Connects to a redirect target for the diagnosis, as an ordinary client would: by the target's
/// own name, ignoring `VAULT_TLS_SERVER_NAME` and `VAULT_SKIP_VERIFY`. It sends no token, and
/// blocks.
package struct LocationProbe {
  package enum Outcome {
    /// The response to `/v1/sys/health`; with https, over a verified connection.
    case response(NodeState, text: String, cluster: String?)
    case unreachable(String)
    /// The system's CAs cannot be loaded, so no certificate can be verified.
    case noCABundle(String)
    /// The port speaks TLS and the target is http, or the reverse.
    case wrongScheme
    case wrongName(String)
    /// The certificate names the host only in its common name, which Go clients ignore.
    case commonNameOnly
    case unknownIssuer(String)
    case expiredCertificate(String)
    case invalidCertificate(String)
    case clientCertificateRequired(String)
  }

  package struct LookupError: Error {
    package let reason: String
  }

  private static let timeout = Duration.seconds(5)

  private let target: RedirectTarget
  private var security: OutboundSecurity

  package init(target: RedirectTarget, security: OutboundSecurity) {
    self.target = target
    self.security = security
    self.security.serverName = nil
    self.security.verifies = true
  }

  package func resolve() -> Result<[SocketAddress], LookupError> {
    DNSQuery(host: target.host, wantsNames: false).resolve()
      .map { $0.map(\.address) }.mapError { LookupError(reason: $0.reason) }
  }

  /// The `cluster_id` of the node at this address; nil if it gives none. The node's certificate is
  /// not verified.
  package func cluster(at address: SocketAddress) -> String? {
    var request = request(to: [], port: address.port)
    request.host = address.host
    request.security.verifies = false
    return HealthReport(Transfer(request).perform()).clusterID
  }

  private func request(to addresses: [String], port: UInt16) -> OutboundRequest {
    OutboundRequest(
      usesTLS: target.scheme == .https, host: target.host, port: port, addresses: addresses,
      path: "/v1/sys/health",
      // Without `X-Vault-Inconsistent`, an OpenBao standby may forward the request to the leader,
      // and so seem active.
      fields: [("X-Vault-Request", "true"), ("X-Vault-Inconsistent", "fail")],
      timeout: Self.timeout, connectTimeout: Self.timeout, bodyBytesMax: 64 << 10,
      security: security)
  }

  package func connect(to addresses: [SocketAddress]) -> Outcome {
    var request = request(to: addresses.map(\.host), port: target.port)
    let outcome = Self.outcome(of: Transfer(request))
    switch outcome {
    case .response(.active, _, _): return outcome
    case _ where target.scheme == .http:
      // A TLS server responds to plain HTTP with 400, an alert or a reset, so try TLS.
      request.usesTLS = true
      request.security.verifies = false
      return switch Self.outcome(of: Transfer(request)) {
      case .response, .clientCertificateRequired: .wrongScheme
      default: outcome
      }
    case .unknownIssuer:
      // libcurl stops at an unknown issuer, before it checks the name. So check the name
      // separately: a wrong name would fail even the clients that trust the CA.
      let transfer = Transfer(request)
      transfer.verifyNameOnly()
      let second = Self.outcome(of: transfer)
      return switch second {
      case .wrongName, .commonNameOnly: second
      default: outcome
      }
    default: return outcome
    }
  }

  /// Requests the target's health with `host` in the `Host` header. This imitates the CLIs and
  /// agents, which keep their original `Host` after a redirect.
  package func connect(to addresses: [SocketAddress], keepingHost host: String) -> Outcome {
    var request = request(to: addresses.map(\.host), port: target.port)
    request.fields.append((name: "Host", value: host))
    return Self.outcome(of: Transfer(request))
  }

  private static func outcome(of transfer: Transfer) -> Outcome {
    let result = transfer.perform()
    switch result {
    case .success:
      if transfer.request.security.verifies, let names = transfer.serverNames,
        !names.contains(where: { $0.hasPrefix("DNS:") || $0.hasPrefix("IP") })
      {
        return .commonNameOnly
      }
      let report = HealthReport(result)
      return .response(report.state.reported, text: report.state.text, cluster: report.clusterID)
    case .failure(let failure):
      return switch failure.tlsFault {
      case .notTLS: .wrongScheme
      case .wrongName: .wrongName(failure.reason)
      case .unknownIssuer: .unknownIssuer(failure.reason)
      case .expired: .expiredCertificate(failure.reason)
      case .invalidCertificate: .invalidCertificate(failure.reason)
      case nil where failure.kind == .clientCertificate: .clientCertificateRequired(failure.reason)
      case nil where failure.lacksCABundle: .noCABundle(failure.reason)
      case nil: .unreachable(failure.reason)
      }
    }
  }
}
