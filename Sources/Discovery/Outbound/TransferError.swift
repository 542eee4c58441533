import CCurl
import Glibc
import Sys
import TLS

/// What libcurl and OpenSSL report about a failed transfer, and its classification.
struct TransferError {
  let code: CURLcode
  let systemError: Int32
  /// libcurl's first message during the transfer; may be empty.
  let message: String
  /// How far the TLS handshake got; `.notStarted` without TLS, and on a reused connection.
  let handshake: OutboundHandshake.Stage
  var serverNames: [String]?
  /// OpenSSL's result for the server's chain (X509_STORE_CTX_get_error(3)):
  /// - 0: the chain is valid.
  /// - 1: libcurl has not yet asked OpenSSL for the result.
  /// - 2, and 18 to 21: an issuer is missing, or a certificate is self-signed.
  /// - 7: a signature is wrong, as with another CA of the same name.
  /// - 10: a certificate has expired.
  var verifyResult = 0

  // TLS alerts (RFC 8446 §6).
  private static let certificateExpired: UInt8 = 45
  private static let internalError: UInt8 = 80
  private static let noApplicationProtocol: UInt8 = 120

  /// Classifies the error. In the reason, our hint comes before libcurl's message, because the end
  /// may be clipped.
  func failure(of request: OutboundRequest) -> OutboundFailure {
    func failure(_ kind: OutboundFailure.Kind, _ hint: String? = nil) -> OutboundFailure {
      let reason = sanitized(hint.map { "\($0) (\(cause))" } ?? cause)
      return OutboundFailure(kind: kind, reason: reason, tlsFault: kind == .tls ? tlsFault : nil)
    }
    if let path = request.unixSocket, code == CURLE_COULDNT_CONNECT {
      return connectFailure(atUnixSocket: path)
    }
    let isVault = request.service == .vault
    // This error is about the system's CAs, because libcurl itself reads no other CA file.
    if code == CURLE_SSL_CACERT_BADFILE {
      let option = isVault ? "--vault-cacert" : "CONSUL_CACERT"
      var failure = failure(
        .local, "this host has no usable CA bundle: set \(option), or install ca-certificates")
      failure.lacksCABundle = true
      return failure
    }
    if isClientCertificateRejected {
      let prefix = isVault ? "VAULT" : "CONSUL"
      let variables = "\(prefix)_CLIENT_CERT and \(prefix)_CLIENT_KEY"
      return failure(
        .clientCertificate,
        request.security.certificateFile == nil
          ? "the server requires a client certificate: set \(variables)"
          : "the server rejected our client certificate: check \(variables)")
    }
    switch handshake {
    case .notTLS:
      let variable = isVault ? "" : " and unset CONSUL_HTTP_SSL"
      return failure(.tls, "the port does not speak TLS: use http://\(variable), or the TLS port")
    // Vault's cluster port sends these alerts: it picks its certificate by ALPN, and has none for
    // HTTP.
    case .helloRejected(Self.internalError) where isVault,
      .helloRejected(Self.noApplicationProtocol) where isVault:
      return failure(
        .tls,
        "the node has no certificate for this name, or this is its cluster port, not its API port")
    case .helloRejected: return failure(.tls)
    default: break
    }
    if tlsFault == .wrongName, let serverNames {
      let names =
        serverNames.isEmpty
        ? "no subject alternative name" : serverNames.joined(separator: ", ").clipped(to: 140)
      return failure(.tls, "its certificate has \(names)")
    }
    guard isClosed else { return failure(kind) }
    guard code == CURLE_SSL_CONNECT_ERROR else { return failure(.reset, "closed by the peer") }
    return failure(
      .reset,
      "closed by the peer during the TLS handshake: it is stopping, or accepts only the PROXY "
        + "protocol or other source addresses")
  }

  /// The error's text. It is libcurl's message if that describes `code`. Otherwise it is OpenSSL's
  /// verify result, or libcurl's generic text for `code`.
  var cause: String {
    if messageFitsCode { return message }
    if code == CURLE_PEER_FAILED_VERIFICATION, tlsFault != .wrongName {
      return "SSL certificate problem: \(verificationText(of: verifyResult))"
    }
    // libcurl returns a constant, null-terminated string for every code.
    return unsafe String(cString: curl_easy_strerror(code))
  }

  /// Whether `message` describes the error in `code`. A transfer begins by closing dead
  /// connections, such as one that `TransferLoop` has shut down. That step can fail, and libcurl
  /// keeps only a transfer's first message. So `message` can be about another connection.
  private var messageFitsCode: Bool {
    if message.hasPrefix("Send failure") {
      // During the handshake, a reset is this transfer's own error, because a peer can reset before
      // the ClientHello is sent. EPIPE, however, comes from an old socket that was shut down.
      let isReset = message.hasSuffix(SystemError.text(of: ECONNRESET))
      return code == CURLE_SEND_ERROR || (code == CURLE_SSL_CONNECT_ERROR && isReset)
    }
    if message.hasPrefix("Recv failure") {
      return code == CURLE_RECV_ERROR || code == CURLE_SSL_CONNECT_ERROR
    }
    return !message.isEmpty
  }

  /// Describes a failed connection to a Unix socket. libcurl's message would name the URL's host
  /// and port, and no cause.
  private func connectFailure(atUnixSocket path: String) -> OutboundFailure {
    let isDenied = systemError == EACCES
    // libcurl gives no errno if the socket's backlog is full.
    let cause =
      systemError == 0
      ? "the server may be overloaded or stuck, so that its backlog is full"
      : SystemError.text(of: systemError)
    var reason = "cannot connect to \(path): \(cause)"
    if isDenied {
      // Do not suggest adding the service to Consul's own Unix group, which can usually read the
      // Consul agent's tokens.
      reason +=
        "; the service needs a group just for the socket: see \"Consul's Unix socket\" in security.md"
    }
    return OutboundFailure(kind: kind, reason: sanitized(reason), isSocketDenied: isDenied)
  }

  private var isClientCertificateRejected: Bool {
    switch handshake {
    // `CURLE_PEER_FAILED_VERIFICATION` usually means a wrong server name, so with that code, ignore
    // the server's alert. But libcurl also returns that code for the alert that our certificate has
    // expired, so that one alert counts.
    case .certificateRejected(let alert):
      code != CURLE_PEER_FAILED_VERIFICATION || alert == Self.certificateExpired
    // Count a closed connection as a rejection even without an alert. A rejecting server closes
    // with our request unread, which causes a reset, and the reset can arrive before the alert. A
    // node that dies at this moment is misreported, but only until it refuses the next connection.
    case .certificateSent: isClosed || code == CURLE_SEND_ERROR || code == CURLE_RECV_ERROR
    default: false
    }
  }

  private var tlsFault: OutboundFailure.TLSFault? {
    if handshake == .notTLS { return .notTLS }
    guard code == CURLE_PEER_FAILED_VERIFICATION else { return nil }
    // libcurl has one code for all of these faults. It checks the name after the chain, so if the
    // chain has no error, the name is wrong.
    return switch verifyResult {
    case 0, 1: .wrongName
    case 2, 7, 18...21: .unknownIssuer
    case 10: .expired
    default: .invalidCertificate
    }
  }

  private var isClosed: Bool {
    // Before 7.87, libcurl has the errno of a TLS connection only in its message.
    let isReset = [ECONNRESET, EPIPE].contains { cause in
      systemError == 0 ? message.contains(SystemError.text(of: cause)) : systemError == cause
    }
    return switch code {
    case CURLE_GOT_NOTHING: true
    case CURLE_COULDNT_CONNECT, CURLE_RECV_ERROR, CURLE_SEND_ERROR: isReset
    // libcurl has one code for a protocol error and for a peer that closes in mid-handshake, so
    // look at the message too.
    case CURLE_SSL_CONNECT_ERROR:
      isReset || handshake == .helloSent
        || ["SSL_ERROR_SYSCALL", "unexpected eof"].contains { message.contains($0) }
    default: false
    }
  }

  private var kind: OutboundFailure.Kind {
    switch code {
    // ENOENT: the Unix socket does not exist.
    case CURLE_COULDNT_CONNECT:
      systemError == ECONNREFUSED || systemError == ENOENT ? .refused : .unreachable
    case CURLE_COULDNT_RESOLVE_HOST: .unresolved
    case CURLE_OPERATION_TIMEDOUT: .timedOut
    case CURLE_SSL_CONNECT_ERROR, CURLE_PEER_FAILED_VERIFICATION: .tls
    case CURLE_SSL_CERTPROBLEM, CURLE_OUT_OF_MEMORY: .local
    case CURLE_FILESIZE_EXCEEDED: .tooLarge
    default: .broken
    }
  }
}
