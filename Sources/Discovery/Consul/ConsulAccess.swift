import Sys

/// How to reach Consul: its addresses, the token, TLS, and where to look for the service.
package struct ConsulAccess: Hashable, Sendable {
  package enum Token: Hashable, Sendable {
    case none
    case text(String)
    /// Read at startup, and again when Consul rejects the token or on a reload.
    case file(path: String)
  }

  /// The agents, in the order in which they are tried; at least one.
  package var endpoints: [ConsulEndpoint]
  package var token = Token.none
  /// `user:password` for Basic authentication.
  package var credentials: String?
  /// The datacenter, namespace and partition of the service. Nil means the agent's own.
  package var datacenter: String?
  package var namespace: String?
  package var partition: String?
  package var security = OutboundSecurity()
  private(set) var warnings: [String] = []

  package init(endpoints: [ConsulEndpoint]) {
    precondition(!endpoints.isEmpty, "a watch without an address")
    self.endpoints = endpoints
  }

  /// Reads the Consul CLI's variables. An argument takes precedence over its variable.
  package init(
    address: String?, datacenter: String? = nil, namespace: String? = nil, partition: String? = nil,
    environment: Environment
  ) throws(DiscoveryError) {
    do {
      try self.init(address: address, environment)
    } catch {
      throw environment.explained(error)
    }
    self.datacenter = datacenter
    self.namespace = namespace ?? environment["CONSUL_NAMESPACE"]
    self.partition = partition ?? environment["CONSUL_PARTITION"]
    warnings += environment.warnings(about: [
      "CONSUL_HTTP_AUTH", "CONSUL_NAMESPACE", "CONSUL_PARTITION",
    ])
  }

  private init(address: String?, _ environment: Environment) throws(DiscoveryError) {
    let option = address == nil ? "CONSUL_HTTP_ADDR" : "CONSUL_HOST_PORT"
    let text = address ?? environment["CONSUL_HTTP_ADDR"] ?? "127.0.0.1:8500"
    let forcesTLS = try environment.flag("CONSUL_HTTP_SSL") ?? false
    var endpoints: [ConsulEndpoint] = []
    let addresses = listItems(text, splitsWords: leftoverSyntax(in: text) == nil)
    try refusePasswords(in: addresses, option: option)
    for address in addresses.isEmpty ? [text] : addresses {
      endpoints.append(try ConsulEndpoint(address, forcesTLS: forcesTLS, option: option))
    }
    self.init(endpoints: endpoints)
    try setCredentials(environment)
    security = try OutboundSecurity(
      environment, variable: { "CONSUL_" + $0 }, source: try .consul(environment),
      verification: (
        "CONSUL_HTTP_SSL_VERIFY", isOn: try environment.flag("CONSUL_HTTP_SSL_VERIFY") ?? true
      ),
      usesTLS: endpoints.contains { $0.usesTLS })
    warnings += security.warnings + endpoints.compactMap(\.pathMistake).map { "\(option): \($0)" }
    let isPlain = !endpoints.contains { $0.usesTLS || $0.unixSocket != nil }
    if isPlain, let safer = environment["CONSUL_HTTP_ADDR"],
      safer.hasPrefix("https://") || safer.hasPrefix("unix://")
    {
      warnings.append(
        "CONSUL_HTTP_ADDR: has no effect: the command line's \(description) is queried without TLS")
    }
  }

  private mutating func setCredentials(_ environment: Environment) throws(DiscoveryError) {
    if let path = try environment.path("CONSUL_HTTP_TOKEN_FILE") {
      if let mistake = Self.mistake(inToken: try Self.readToken(path)) {
        warnings.append("CONSUL_HTTP_TOKEN_FILE: \(path): \(mistake)")
      }
      token = .file(path: path)
    } else if let text = environment["CONSUL_HTTP_TOKEN"] {
      if let mistake = Self.mistake(inToken: text) {
        guard isFieldValue(text) else {
          throw .invalid(option: "CONSUL_HTTP_TOKEN", reason: mistake)
        }
        warnings.append("CONSUL_HTTP_TOKEN: \(mistake)")
      }
      token = .text(text)
    }
    if let pair = environment["CONSUL_HTTP_AUTH"] {
      guard isFieldValue(pair) else {
        throw .invalid(option: "CONSUL_HTTP_AUTH", reason: "write user:password in ASCII")
      }
      credentials = pair
    }
  }

  /// The token in the file that `CONSUL_HTTP_TOKEN_FILE` names, without surrounding white space.
  ///
  /// - Throws: an error if the file cannot be read, if there is no token in it, or if the token is
  ///   not a valid HTTP header value.
  static func readToken(_ path: String) throws(DiscoveryError) -> String {
    let option = "CONSUL_HTTP_TOKEN_FILE"
    let token = trimmed(try readFile(path, option: option)[...])
    if let reason = whyUnusable(token) {
      throw .invalidContent(option: option, path: path, reason: reason)
    }
    return token
  }

  /// Why `readToken` would reject a file with this content; nil if the content is usable.
  package static func whyUnusable(tokenFile bytes: [UInt8]) -> String? {
    do {
      let file = try FileContents(bytes: bytes, bytesMax: textFileBytesMax)
      return whyUnusable(trimmed(file.editedText))
    } catch {
      return "\(error)"
    }
  }

  private static func whyUnusable(_ token: String) -> String? {
    if token.isEmpty { return "the file is empty; put the token into it" }
    return isFieldValue(token) ? nil : mistake(inToken: token)
  }

  /// What is wrong with a token, without quoting it; nil if it looks right. A wrong-looking token
  /// is still sent if it is a valid header value, because Consul without ACLs accepts any token.
  static func mistake(inToken token: String) -> String? {
    if token.utf8.contains(0) { return "the token is UTF-16 without a byte order mark: use UTF-8" }
    if token.hasPrefix("{") { return "the token is JSON: extract it with `jq -r .SecretID`" }
    let parts = token.split(separator: "=")
    if parts.count > 1, parts[0].allSatisfy({ $0.isLetter || "_ ".contains($0) }) {
      return "the token has the form NAME=value: keep only the value"
    }
    if let syntax = leftoverSyntax(in: token) { return syntax }
    if token.utf8.contains(UInt8(ascii: "\n")) {
      return "the token has several lines: keep only the secret ID"
    }
    return isFieldValue(token) ? nil : "the token has bytes that HTTP fields cannot have"
  }

  package var description: String {
    endpoints.map(\.description).joined(separator: ",")
  }
}

/// The address of a Consul agent.
package struct ConsulEndpoint: Hashable, Sendable {
  /// A name, or an address without brackets; `localhost` for a Unix socket.
  package let host: String
  /// The TCP port. For a Unix socket, it is 80, or 443 with TLS.
  package let port: UInt16
  /// The absolute path of the Unix socket where the agent listens; nil if it listens on a port.
  package private(set) var unixSocket: String?
  package let usesTLS: Bool
  /// The prefix of each request's path. It is empty, or begins with `/` and does not end with `/`.
  package let pathPrefix: String

  /// The port to use if an address in `CONSUL_HTTP_ADDR` has neither a port nor a scheme.
  private static let defaultPort: UInt16 = 8500

  /// Reads an address as in `CONSUL_HTTP_ADDR`: `host:port`, `http://…`, `https://…`,
  /// `unix:///path`.
  ///
  /// - Parameters:
  ///   - forcesTLS: the value of `CONSUL_HTTP_SSL`. If true, even an `http://` address uses TLS.
  ///   - option: the name that errors show. If it is `CONSUL_HOST_PORT` (the positional argument),
  ///     the address needs a port or a scheme. This keeps a stray word, such as the `true` of
  ///     `--https true`, from being taken for a host.
  /// - Throws: `.invalid`, naming `option`.
  package init(_ text: String, forcesTLS: Bool, option: String) throws(DiscoveryError) {
    func invalid(_ reason: String) -> DiscoveryError { .invalid(option: option, reason: reason) }
    guard text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }), !text.isEmpty else {
      throw invalid("\(quoted(text)) is not an address; write host:port")
    }
    let url = URLParts(text)
    usesTLS = forcesTLS || url.scheme == "https"
    let schemePort: UInt16 = usesTLS ? 443 : 80
    // `unix:8500` means port 8500 of a host named "unix", and not a socket.
    if text.lowercased().hasPrefix("unix:"), url.scheme != nil || hostAndPort(url.authority) == nil
    {
      guard url.authority.isEmpty, (1...107).contains(url.path.utf8.count) else {
        throw invalid("a Unix socket is written unix:///absolute/path, of at most 107 bytes")
      }
      unixSocket = String(url.path)
      host = "localhost"
      port = schemePort
      pathPrefix = ""
      return
    }
    if let scheme = url.scheme, url.httpScheme == nil {
      throw invalid("unknown scheme \(quoted(scheme)); use http, https or unix")
    }
    guard let (host, port) = hostAndPort(url.authority) else {
      throw invalid(
        "\(quoted(text)) does not begin with host:port; write an IPv6 address in brackets")
    }
    guard !url.path.contains(where: "?#".contains) else {
      throw invalid("\(quoted(text)) has a query or a fragment; only a path may follow the address")
    }
    let defaultPort = option == "CONSUL_HOST_PORT" ? nil : Self.defaultPort
    let fallback = url.scheme == nil ? defaultPort : schemePort
    guard let port = port ?? fallback else {
      throw invalid("\(quoted(text)) has no port; write host:port")
    }
    self.host = host
    self.port = port
    pathPrefix = String(url.path)
  }

  /// A warning if the address's path was probably copied from an API call or a browser; otherwise
  /// nil. The path is still used, because a proxy may serve Consul there.
  var pathMistake: String? {
    let segments = pathPrefix.split(separator: "/")
    return (["v1", "ui"] as [Substring]).first { $0 == segments.first || $0 == segments.last }.map {
      "the address has the path /\($0), and /v1/... is appended to it: remove the path"
    }
  }

  /// `host:port` or `unix:///path`, for messages.
  package var description: String {
    unixSocket.map { "unix://\($0)" } ?? "\(bracketed(host)):\(port)"
  }
}
