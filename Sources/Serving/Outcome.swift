/// What became of a connection. A connection that sends nothing, like a TCP health check, has no
/// outcome. The raw value of a failure is a metric's label.
package enum Outcome: String, CaseIterable, Sendable {
  /// The connection got its first response. On a client port, health checks do not count.
  case served
  /// The connection got a further response.
  case servedAgain

  case unexpectedProxyHeader = "unexpected_proxy_header"
  case missingProxyHeader = "missing_proxy_header"
  case untrustedProxySource = "untrusted_proxy_source"
  case plainHTTP = "plain_http"
  case unexpectedTLS = "unexpected_tls"
  case certificateRejected = "certificate_rejected"
  case clientCertificate = "client_certificate"
  case handshakeFailed = "handshake_failed"
  case badRequest = "bad_request"
  case addressLimit = "address_limit"
  case full
  case nodeClosed = "node_closed"
  case nodeUnreachable = "node_unreachable"

  static let failures = Array(allCases.dropFirst(2))

  /// The likely cause of a failure, and its remedy.
  var explanation: String {
    switch self {
    case .served, .servedAgain: ""
    case .unexpectedProxyHeader:
      "they begin with a PROXY header; turn it off at the load balancer, or for a client port set "
        + "--proxy-protocol and --proxy-protocol-from. On the passthrough port, a node's address "
        + "may also lead back to the redirector"
    case .missingProxyHeader:
      "they have no valid PROXY header; turn it on at the load balancer, in the version of "
        + "--proxy-protocol, or remove that option"
    case .untrustedProxySource:
      "they come from outside --proxy-protocol-from; add the load balancer's subnets"
    case .plainHTTP: "they send plain HTTP to a TLS port; use https:// in clients and health checks"
    case .unexpectedTLS:
      "they send TLS to a plain port; use http://, or set --cert-path for a client port"
    case .certificateRejected:
      "clients reject our certificate; check its chain, names and dates, and that they trust its CA"
    case .clientCertificate:
      "their client certificate is missing or rejected; check --client-ca and --client-crl"
    case .handshakeFailed:
      "their TLS handshake fails; -vv logs why, so check versions, ciphers and the load balancer"
    case .badRequest: "they send no valid HTTP/1.1 request; check the clients and the load balancer"
    case .addressLimit:
      "they exceed a limit for one address; behind a load balancer, raise it or use --proxy-protocol"
    case .full: "the port is full or overloaded; raise --max-connections, or add redirectors"
    case .nodeClosed:
      "the active node closes them without a byte; read its log, and if we send a PROXY header, "
        + "check that its listener has proxy_protocol_behavior"
    case .nodeUnreachable:
      "they do not reach the active node; check its address, the route and the firewall"
    }
  }
}

/// A listener on which nearly all recent connections fail for one reason.
package struct ListenerProblem: Equatable, Sendable {
  package let listener: String
  package let cause: Outcome
  let failuresPerSecond: Double

  /// Whether at least one connection fails every five seconds. A lower rate may be one stray client
  /// on a quiet port. The alert rules have the same threshold. Always false for the admin port.
  package var isCritical: Bool { listener != "admin" && failuresPerSecond >= 0.2 }

  /// The problem as a sentence, without a full stop.
  package var text: String {
    "Nearly all connections to the \(listener) port fail: \(cause.explanation)"
  }
}
