import Redirect

/// One GET request, with everything that a transfer needs.
struct OutboundRequest: Sendable {
  enum Service { case consul, vault }

  var service = Service.vault
  var usesTLS: Bool
  /// A name, or an address without brackets.
  var host: String
  var port: UInt16
  /// The addresses of `host`; empty if that is an address.
  ///
  /// libcurl resolves no names: before version 7.87, a hanging lookup stops all of its transfers.
  /// Pinned addresses also identify the node that sent a 200.
  var addresses: [String] = []
  /// The Unix socket to connect to instead of the host.
  var unixSocket: String?
  /// The path with its query.
  var path: String
  /// Header fields. Tokens are sent here and nowhere else.
  var fields: [(name: String, value: String)] = []
  /// `user:password` for Basic authentication (RFC 7617).
  var credentials: String?
  /// From connecting to the last byte of the body.
  var timeout: Duration
  var connectTimeout: Duration
  var bodyBytesMax: Int
  var security: OutboundSecurity
  /// An older connection is closed after this request. Nil: no limit.
  var connectionAgeMax: Duration?
  /// After these statuses it stays open all the same, for a request that must reach the same node.
  var followedStatuses: [Int] = []
  /// Whether to report when the connection that stays open after the response ends.
  var watchesConnection = false
  /// Whether to connect even if the pool has a connection to the server. That one stays in the pool.
  var needsNewConnection = false

  /// `host:port`, with an IPv6 address in brackets.
  var authority: String { bracketed(host) + ":\(port)" }

  /// Requests with the same value can share a connection.
  var server: String { connectsTo ?? authority }

  var url: String { "\(usesTLS ? "https" : "http")://\(authority)\(path)" }

  /// The name for TLS to request and verify, if it differs from `host`. The connection still goes
  /// to `host`.
  var serverName: String? {
    guard usesTLS, let name = security.serverName, name != host else { return nil }
    return name
  }

  /// Where to connect instead of the URL's host; nil for the URL's host.
  var connectsTo: String? {
    if let pinned { return "\(pinned):\(port)" }
    return serverName.map { _ in authority }
  }

  /// What libcurl connects to: the only address, or an invented name for several; nil without
  /// addresses. It changes with them, so that libcurl reuses no connection to old ones.
  var pinned: String? {
    guard let first = addresses.first else { return nil }
    if addresses.count == 1 { return bracketed(first) }
    var label = String(addresses.joined(separator: "_").map { $0 == "." || $0 == ":" ? "-" : $0 })
    // libcurl takes at most 255 bytes, and a host with containers has many addresses.
    if label.utf8.count > 200 { label = String(UInt(bitPattern: label.hashValue), radix: 16) }
    // No name server is queried for `.invalid` (RFC 6761 §6.4): `pinnedAddresses` has the addresses.
    // There `-` or `+` at the beginning of a name would have another meaning.
    return "at-" + label + ".invalid"
  }

  /// The addresses of the invented name for CURLOPT_RESOLVE(3); `+` lets them expire as others do.
  /// Nil for fewer than two, which need no name.
  var pinnedAddresses: String? {
    guard addresses.count > 1, let pinned else { return nil }
    return "+\(pinned):\(port):" + addresses.map(bracketed).joined(separator: ",")
  }

  /// The URL with `serverName` in place of the host.
  var urlByServerName: String {
    guard let serverName else { return url }
    return "https://\(bracketed(serverName)):\(port)\(path)"
  }
}

/// A response with any status.
struct OutboundResponse: Sendable {
  var status: Int
  /// Names are in lower case; the last value of a name counts.
  var fields: [String: String] = [:]
  var body: [UInt8] = []
  /// Nil unless the request has opened a connection to a node, and verified its chain.
  var certificates: [NodeCertificate]?
}

/// Why there is no complete response.
struct OutboundFailure: Error, Equatable, Sendable {
  enum Kind: String, Sendable {
    /// Nothing listens there.
    case refused
    /// The connection was reset, or ended without a response.
    case reset
    /// No connection could be made.
    case unreachable
    /// The name has no address.
    case unresolved
    /// A failure on this host: out of memory, or an unusable certificate file.
    case local
    case timedOut = "timeout"
    /// The connection ended within the response, or the response is not HTTP.
    case broken
    /// The server's certificate is not trusted, or the handshake failed with a protocol error.
    case tls
    /// The server requires a client certificate, or rejects ours.
    case clientCertificate = "client_certificate"
    /// The response has more than `bodyBytesMax`.
    case tooLarge = "too_large"
  }

  enum TLSFault: Sendable { case notTLS, wrongName, unknownIssuer, expired, invalidCertificate }

  /// Whether the server took part in a TLS handshake for this request.
  enum Handshake: Sendable {
    /// It did not end, or there is no TLS. A TCP connection shows nothing: the kernel accepts one
    /// for a frozen process.
    case missing
    case completed
    /// The request reused a TLS connection.
    case notNeeded
  }

  let kind: Kind
  /// libcurl's text, the resolver's or ours: printable, without query strings.
  let reason: String
  /// The cause of a `.tls` failure, if it is one of these.
  var tlsFault: TLSFault?
  /// Whether the permissions of a Unix socket, or of a directory above it, forbid the connection.
  var isSocketDenied = false
  /// Whether the system's CAs were to be used, and cannot be loaded.
  var lacksCABundle = false
  /// Known only for `.timedOut`.
  var handshake = Handshake.missing
}

/// Whether `text` is visible ASCII and spaces (RFC 9110 §5.5), and so cannot end a field and start
/// another.
func isFieldValue(_ text: String) -> Bool {
  text.utf8.allSatisfy { $0 >= 0x20 && $0 <= 0x7e }
}
