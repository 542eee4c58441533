import TestSupport
import TLS
import Testing

@Suite struct ClientCertificateTests {
  /// Client certificates, created once. All but `untrusted` belong to the same authority.
  private struct Clients {
    static let shared = Result { try Clients() }

    let valid, expired, revoked, untrusted, deep: Authority.Pair
    let crls, departmentCRL, department: String

    private init() throws {
      let fixtures = try Fixtures.shared.get()
      let authority = fixtures.clientAuthority
      let extensions = "extendedKeyUsage=clientAuth"
      valid = try authority.issue("valid", extensions: extensions)
      expired = try authority.issue(
        "expired", extensions: extensions, from: "20200101000000Z", until: "20210101000000Z")
      revoked = try authority.issue("revoked", extensions: extensions)
      untrusted = try fixtures.rootAuthority.issue("untrusted", extensions: extensions)
      let intermediate = try Authority("Department", issuer: authority)
      department = intermediate.pair.certificate
      departmentCRL = try intermediate.revocationList()
      let leaf = try intermediate.issue("deep", extensions: extensions)
      deep = Authority.Pair(
        certificate: try Scratch.join(leaf.certificate, intermediate.pair.certificate),
        key: leaf.key)
      try authority.revoke(revoked.certificate)
      crls = try Scratch.join(try authority.revocationList(), departmentCRL)
    }
  }

  private let fixtures: Fixtures
  private let clients: Clients
  private let server: LoopbackServer

  init() throws {
    fixtures = try Fixtures.shared.get()
    clients = try Clients.shared.get()
    server = try LoopbackServer()
  }

  private func verification(
    _ mode: ClientVerification.Mode = .required, withCRLs: Bool = true, depth: Int = 4
  ) -> ClientVerification {
    ClientVerification(
      mode: mode, authoritiesPath: fixtures.clientAuthority.pair.certificate,
      revocationListsPath: withCRLs ? clients.crls : nil, depth: depth)
  }

  private func pair(_ name: String) -> Authority.Pair? {
    switch name {
    case "valid": clients.valid
    case "expired": clients.expired
    case "revoked": clients.revoked
    case "untrusted": clients.untrusted
    case "deep": clients.deep
    default: nil
    }
  }

  /// The client's certificate and the server's mode, then the expected failure and the expected
  /// subject.
  static let outcomes: [(String, ClientVerification.Mode, String?, String?)] = [
    ("none", .required, "client_certificate_missing", nil),
    ("none", .optional, nil, nil),
    ("untrusted", .required, "client_certificate_untrusted", nil),
    ("untrusted", .optional, "client_certificate_untrusted", nil),
    ("expired", .required, "client_certificate_expired", nil),
    ("revoked", .required, "client_certificate_revoked", nil),
    ("revoked", .optional, "client_certificate_revoked", nil),
    ("valid", .required, nil, "CN=valid,O=Example"),
    ("valid", .optional, nil, "CN=valid,O=Example"),
    ("deep", .required, nil, "CN=deep,O=Example"),
  ]

  @Test(arguments: outcomes, ResumptionTests.versions)
  func `accepts or refuses a client by its certificate`(
    example: (name: String, mode: ClientVerification.Mode, reason: String?, subject: String?),
    version: String
  ) throws {
    let context = try fixtures.context(clients: verification(example.mode))
    let loading = pair(example.name).map {
      "context.load_cert_chain('\($0.certificate)', '\($0.key)')"
    }
    let client = server.python(
      root: fixtures.root,
      """
      context.minimum_version = context.maximum_version = ssl.TLSVersion.\(version)
      \(loading ?? "")
      try:
        s = wrap(connect()); s.sendall(b"hi\\n"); print(drain(s)); s.unwrap()
      except ssl.SSLError as error:
        print("refused:", error.reason)
      """)
    let (outcomes, _, output) = try server.serve(client: client) { _ in context }
    #expect(outcomes[0].failure?.label == example.reason, "\(output)")
    #expect(outcomes[0].clientSubject == example.subject)
    #expect(output.hasPrefix(example.reason == nil ? "b'hello" : "refused: "), "\(output)")
  }

  @Test func `says why a client is refused`() throws {
    let context = try fixtures.context(clients: verification())
    let client = server.python(
      root: fixtures.root,
      """
      context.load_cert_chain('\(clients.expired.certificate)', '\(clients.expired.key)')
      try: drain(wrap(connect()))
      except ssl.SSLError as error: print(error.reason)
      """)
    let (outcomes, _, output) = try server.serve(client: client) { _ in context }
    #expect(outcomes[0].failure?.reason == .clientCertificateExpired)
    #expect(outcomes[0].failure?.message.contains("expired") == true)
    #expect(output == "SSLV3_ALERT_CERTIFICATE_EXPIRED\n")
  }

  /// Connects a client once. Returns the failure, or nil if the client is served.
  private func refusal(
    of client: Authority.Pair, by verification: ClientVerification
  ) throws -> TLSFailure? {
    let context = try fixtures.context(clients: verification)
    let client = server.python(
      root: fixtures.root,
      """
      context.load_cert_chain('\(client.certificate)', '\(client.key)')
      try: s = wrap(connect()); s.sendall(b"hi\\n"); drain(s); s.unwrap()
      except ssl.SSLError as error: pass
      """)
    return try server.serve(client: client) { _ in context }.outcomes[0].failure
  }

  @Test func `limits the number of intermediates`() throws {
    #expect(try refusal(of: clients.deep, by: verification(depth: 1)) == nil)
    let failure = try refusal(of: clients.deep, by: verification(depth: 0))
    #expect(failure?.message.contains("chain too long") == true)
  }

  @Test func `trusts an intermediate without its root`() throws {
    var department = verification(withCRLs: false)
    department.authoritiesPath = clients.department
    #expect(try refusal(of: clients.deep, by: department) == nil)
    #expect(try refusal(of: clients.valid, by: department)?.reason == .clientCertificateUntrusted)
  }

  @Test func `needs only the revocation list of the authority that signed the client`() throws {
    var department = verification()
    department.revocationListsPath = clients.departmentCRL
    #expect(try refusal(of: clients.deep, by: department) == nil)
    #expect(try refusal(of: clients.valid, by: department)?.message.contains("CRL") == true)
  }

  /// Connects a client twice, the second time with the session of the first connection. The server
  /// uses `first` for the first connection and `second` for the other.
  private func resumption(
    of client: Authority.Pair, version: String, first: ClientVerification,
    second: ClientVerification
  ) throws -> (first: LoopbackServer.Outcome, second: LoopbackServer.Outcome) {
    let ring = try TicketKeyRing()
    let client = server.python(
      root: fixtures.root,
      """
      context.minimum_version = context.maximum_version = ssl.TLSVersion.\(version)
      context.load_cert_chain('\(client.certificate)', '\(client.key)')
      s = wrap(connect()); s.sendall(b"hi\\n"); drain(s); session = s.session; s.unwrap()
      try:
        s = context.wrap_socket(connect(), server_hostname="localhost", session=session)
        s.sendall(b"hi\\n"); drain(s); s.unwrap()
      except ssl.SSLError:
        pass
      """)
    let (outcomes, status, output) = try server.serve(connections: 2, client: client) { number in
      try fixtures.context(clients: number == 0 ? first : second, tickets: ring)
    }
    #expect(status == 0, "\(output)")
    return (outcomes[0], outcomes[1])
  }

  @Test(arguments: ResumptionTests.versions)
  func `resumes a client that is still valid, and knows its subject`(version: String) throws {
    let (first, second) = try resumption(
      of: clients.valid, version: version, first: verification(), second: verification())
    #expect(first.failure == nil)
    #expect(second.failure == nil)
    #expect(second.isResumed)
    #expect(second.clientSubject == "CN=valid,O=Example")
  }

  @Test(arguments: ResumptionTests.versions)
  func `does not resume a client that was revoked in the meantime`(version: String) throws {
    let (first, second) = try resumption(
      of: clients.revoked, version: version, first: verification(withCRLs: false),
      second: verification())
    #expect(first.clientSubject == "CN=revoked,O=Example")
    #expect(second.failure?.label == "client_certificate_revoked")
  }

  @Test(arguments: ResumptionTests.versions)
  func `does not resume after the authorities have changed`(version: String) throws {
    var other = verification(withCRLs: false)
    other.authoritiesPath = try Scratch.join(other.authoritiesPath, fixtures.root)
    let (first, second) = try resumption(
      of: clients.valid, version: version, first: verification(withCRLs: false), second: other)
    #expect(first.failure == nil)
    #expect(second.failure == nil)
    #expect(!second.isResumed)
    #expect(second.clientSubject == "CN=valid,O=Example")
  }

  @Test(arguments: ResumptionTests.versions)
  func `does not resume a session without a certificate if one is required`(
    version: String
  ) throws {
    let ring = try TicketKeyRing()
    let client = server.python(
      root: fixtures.root,
      """
      context.minimum_version = context.maximum_version = ssl.TLSVersion.\(version)
      s = wrap(connect()); s.sendall(b"hi\\n"); drain(s); session = s.session; s.unwrap()
      try:
        s = context.wrap_socket(connect(), server_hostname="localhost", session=session)
        s.sendall(b"hi\\n"); drain(s)
      except ssl.SSLError:
        print("refused")
      """)
    let (outcomes, _, output) = try server.serve(connections: 2, client: client) { number in
      try fixtures.context(
        clients: verification(number == 0 ? .optional : .required), tickets: ring)
    }
    #expect(output == "refused\n")
    #expect(outcomes[1].failure?.label == "client_certificate_missing")
  }

  @Test func `describes what client certificates are required`() throws {
    let lines = try fixtures.context(clients: verification()).describe()
    let path = fixtures.clientAuthority.pair.certificate
    let line = try #require(lines.last)
    for part in ["required", path, clients.crls, "4 intermediates"] { #expect(line.contains(part)) }
  }

  @Test func `names a client CA file that is not valid`() throws {
    var wrong = verification()
    wrong.authoritiesPath = fixtures.ecdsaKey
    #expect(
      throws: TLSError.notPEM(
        path: fixtures.ecdsaKey, expected: "certificate", found: "a private key")
    ) {
      _ = try fixtures.context(clients: wrong)
    }
    wrong = verification()
    wrong.revocationListsPath = fixtures.root
    #expect(
      throws: TLSError.notPEM(
        path: fixtures.root, expected: "revocation list", found: "a certificate")
    ) {
      _ = try fixtures.context(clients: wrong)
    }
  }
}
