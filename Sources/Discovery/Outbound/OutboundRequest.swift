import Redirect

struct OutboundRequest: Sendable {
  enum Service { case consul, vault }

  var service = Service.vault
  var usesTLS: Bool
  /// A name, or an address without brackets.
  var host: String
  var port: UInt16
  /// The IP addresses to connect to; empty if `host` is itself an IP address.
  ///
  /// The caller resolves the name, because before libcurl 7.87 a hanging lookup stops all
  /// transfers. The caller then also knows which node responded, if the name stands for several
  /// nodes.
  var addresses: [String] = []
  /// The Unix socket to connect to instead of the host.
  var unixSocket: String?
  /// The path with its query.
  var path: String
  /// Header fields. Tokens are sent here and nowhere else.
  var fields: [(name: String, value: String)] = []
  /// `user:password` for Basic authentication (RFC 7617).
  var credentials: String?
  /// The time limit of the whole request, from connecting to the last byte of the body.
  var timeout: Duration
  var connectTimeout: Duration
  var bodyBytesMax: Int
  var security: OutboundSecurity
  /// If the connection has reached this age, it is closed after the response. Nil means no limit.
  var connectionAgeMax: Duration?
  /// After a response with one of these statuses, the connection stays open whatever its age. The
  /// query to `/v1/sys/leader` that follows can then reuse it, and so reach the same node even
  /// through a load balancer.
  var followedStatuses: [Int] = []
  /// Whether `TransferLoop` watches the idle connection after the response, and reports when it
  /// closes.
  var watchesConnection = false
  /// Whether to open a new connection even if the pool has one to the server. The old connection
  /// stays in the pool.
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

  /// The `host:port` to connect to instead of the URL's host; nil to connect to the URL's host.
  var connectsTo: String? {
    if let pinned { return "\(pinned):\(port)" }
    return serverName.map { _ in authority }
  }

  /// The host that libcurl connects to; nil if `addresses` is empty. A single address is used as it
  /// is. For several, this is a made-up name, which `pinnedAddresses` resolves. The name is built
  /// from the addresses, so that libcurl reuses no connection after they change.
  var pinned: String? {
    guard let first = addresses.first else { return nil }
    if addresses.count == 1 { return bracketed(first) }
    var label = String(addresses.joined(separator: "_").map { $0 == "." || $0 == ":" ? "-" : $0 })
    // Hash a long label: libcurl limits a name to 255 bytes, and a host with containers has many
    // addresses.
    if label.utf8.count > 200 { label = String(UInt(bitPattern: label.hashValue), radix: 16) }
    // `.invalid` keeps the name away from name servers (RFC 6761 §6.4). `at-` prevents a leading
    // `-` or `+`, which is special in CURLOPT_RESOLVE.
    return "at-" + label + ".invalid"
  }

  /// The CURLOPT_RESOLVE(3) entry that maps the made-up host name in `pinned` to `addresses`. The
  /// `+` lets the entry expire from libcurl's DNS cache. Nil for fewer than two addresses.
  var pinnedAddresses: String? {
    guard addresses.count > 1, let pinned else { return nil }
    return "+\(pinned):\(port):" + addresses.map(bracketed).joined(separator: ",")
  }

  var urlByServerName: String {
    guard let serverName else { return url }
    return "https://\(bracketed(serverName)):\(port)\(path)"
  }
}

/// A response with any status.
struct OutboundResponse: Sendable {
  var status: Int
  /// The header fields, by lower-case name. If a field is repeated, the last value counts.
  var fields: [String: String] = [:]
  var body: [UInt8] = []
  /// A Vault node's certificates. They are set only if this request opened the connection and
  /// verified the chain, and never for Consul.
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

  /// How far a request's TLS handshake got.
  enum Handshake: Sendable {
    /// The handshake did not finish, or the request has no TLS. A TCP connection alone does not
    /// show that the server works, because the kernel accepts connections for a frozen process.
    case missing
    case completed
    /// The request reused a TLS connection.
    case notNeeded
  }

  let kind: Kind
  /// The message from libcurl, the resolver or this program. It is printable, and has no query
  /// string.
  let reason: String
  /// The cause of a `.tls` failure; nil if no `TLSFault` fits.
  var tlsFault: TLSFault?
  /// Whether the permissions of a Unix socket, or of a directory above it, forbid the connection.
  var isSocketDenied = false
  /// Whether the request needed the system's CAs, and they could not be loaded.
  var lacksCABundle = false
  /// How far the TLS handshake got. It is set only if `kind` is `.timedOut`.
  var handshake = Handshake.missing
}

/// Whether `text` has only visible ASCII and spaces (RFC 9110 §5.5). Such a header value cannot
/// inject another header.
func isFieldValue(_ text: String) -> Bool {
  text.utf8.allSatisfy { $0 >= 0x20 && $0 <= 0x7e }
}
