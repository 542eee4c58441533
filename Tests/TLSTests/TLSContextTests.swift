import TestSupport
import Sys
import Testing

@testable import TLS

@Suite struct TLSContextTests {
  private let fixtures: Fixtures
  private let server: LoopbackServer

  init() throws {
    fixtures = try Fixtures.shared.get()
    server = try LoopbackServer()
  }

  /// Connects a Python client that runs `body` to `context`. Returns what the client prints.
  private func output(_ context: TLSContext, _ body: String) throws -> String {
    let client = server.python(root: fixtures.root, body)
    return try server.serve(client: client, context: { _ in context }).output
  }

  @Test(arguments: [
    ("--tls-ciphers", "NO-SUCH-CIPHER"), ("--tls-ciphersuites", "TLS_NO_SUCH_SUITE"),
    ("--tls-groups", "X25519:no_such_group"),
  ])
  func `names the option whose value OpenSSL does not know`(
    option: String, value: String
  ) throws {
    var policy = TLSPolicy.intermediate
    switch option {
    case "--tls-ciphers": policy.ciphers = value
    case "--tls-ciphersuites": policy.cipherSuites = value
    default: policy.groups = value
    }
    #expect(throws: TLSError.policy(option: option, value: value)) {
      _ = try fixtures.context(policy: policy)
    }
  }

  @Test func `describes the settings in use`() throws {
    let context = try fixtures.context([fixtures.ecdsa, fixtures.rsa])
    let lines = context.describe()
    let ecdsa = context.facts[0]
    let rsa = context.facts[1]
    #expect(lines[0] == "versions: TLS 1.2, TLS 1.3")
    #expect(
      lines[1] == "TLS 1.3 cipher suites: TLS_AES_128_GCM_SHA256, TLS_AES_256_GCM_SHA384, "
        + "TLS_CHACHA20_POLY1305_SHA256")
    #expect(
      lines[2] == "TLS 1.2 ciphers: ECDHE-ECDSA-AES128-GCM-SHA256, ECDHE-RSA-AES128-GCM-SHA256, "
        + "ECDHE-ECDSA-AES256-GCM-SHA384, ECDHE-RSA-AES256-GCM-SHA384, "
        + "ECDHE-ECDSA-CHACHA20-POLY1305, ECDHE-RSA-CHACHA20-POLY1305")
    #expect(lines[3].hasSuffix("X25519, prime256v1, secp384r1"))
    for part in ["ECDSA P-256", ecdsa.subject, ecdsa.serial, WallClock.text(ecdsa.notAfter)] {
      #expect(lines[5].contains(part))
    }
    for part in ["RSA 2048", rsa.subject, rsa.serial] { #expect(lines[6].contains(part)) }
    #expect(lines[7].hasPrefix("client certificates: no"))
  }

  @Test(arguments: [("P-256", "P-256"), ("P-384", "P-384"), ("P-521", "other"), ("X448", nil)])
  func `predicts the key exchange group of a modern client`(groups: String, expected: String?)
    throws
  {
    var policy = TLSPolicy.intermediate
    policy.groups = groups
    let context = try fixtures.context(policy: policy)
    let group = expected ?? "no connection"
    #expect(context.describe()[4].hasSuffix(": \(group)"))
    let warnings = context.warnings(at: WallClock.now()).map(\.description)
    #expect(warnings.count { $0.hasPrefix("--tls-groups: ") } == (expected == nil ? 2 : 0))
  }

  @Test(arguments: [
    TLSWarning.notYetValid(path: "/file", subject: "CN=a", notBefore: 0),
    .chainOutOfOrder(path: "/file", subject: "CN=a"),
    .revocationListExpired(path: "/file", issuer: "CN=a", nextUpdate: 0),
    .revocationListsRemoved(path: "/file", issuer: "CN=a"),
    .clientAuthorityRemoved(path: "/file", authority: "CN=a"),
    .revocationListUnverified(path: "/file", issuer: "CN=a"),
    .clientsRejected(path: "/file", authority: "CN=a", serial: "1F", reason: "no list"),
  ])
  func `a warning is one line with the file and the name`(warning: TLSWarning) {
    let text = warning.description
    #expect(text.hasPrefix("/file: "))
    #expect(text.contains("`CN=a`"))
    #expect(!text.contains("\n"))
    #expect(warning.isExpiry == text.contains(" expired "))
  }

  /// Otherwise a session of one policy could be resumed under another one.
  @Test func `the identity of a policy covers all its settings`() {
    var policies = Array(repeating: TLSPolicy.intermediate, count: 5)
    policies[1].minimumVersion = .tls13
    policies[2].ciphers = "ECDHE-ECDSA-AES128-GCM-SHA256"
    policies[3].cipherSuites = "TLS_AES_128_GCM_SHA256"
    policies[4].groups = "X25519"
    // The fifth property, `isMinimumVersionExplicit`, only silences a warning.
    #expect(Mirror(reflecting: policies[0]).children.count == 5)
    #expect(Set(policies.map(\.identity)).count == 5)
  }

  @Test func `modern refuses TLS 1_2 and says so`() throws {
    let context = try fixtures.context(policy: TLSPolicy(.modern))
    #expect(!context.describe().contains { $0.contains("1.2") })
    let client = server.python(
      root: fixtures.root,
      """
      context.maximum_version = ssl.TLSVersion.TLSv1_2
      try: wrap(connect())
      except ssl.SSLError as error: print(error.reason)
      """)
    let (outcomes, _, output) = try server.serve(client: client) { _ in context }
    #expect(output == "TLSV1_ALERT_PROTOCOL_VERSION\n")
    #expect(outcomes[0].failure?.reason == .protocolVersion)
    #expect(outcomes[0].failure?.message.contains("TLS 1.2") == true)
  }

  /// The ciphers that a client offers in its order of preference, and the one that the server
  /// chooses.
  @Test(arguments: [
    (
      "ECDHE-ECDSA-AES256-GCM-SHA384:ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256"
    ),
    (
      "ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"
    ),
    (
      "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-ECDSA-CHACHA20-POLY1305", "ECDHE-ECDSA-AES128-GCM-SHA256"
    ),
    ("ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES128-GCM-SHA256"),
  ])
  func `prefers AES-128, except for a client that prefers ChaCha20`(
    offer: String, choice: String
  ) throws {
    let text = try output(
      try fixtures.context([fixtures.ecdsa, fixtures.rsa]),
      """
      context.maximum_version = ssl.TLSVersion.TLSv1_2
      context.set_ciphers("\(offer)")
      print(wrap(connect()).cipher()[0])
      """)
    #expect(text == "\(choice)\n")
  }

  @Test func `chooses AES-128 in TLS 1_3 even if the client prefers AES-256`() throws {
    #expect(
      try output(try fixtures.context(), "print(wrap(connect()).cipher()[0])")
        == "TLS_AES_128_GCM_SHA256\n")
  }

  @Test func `sends one ticket without early data, and the chain in the file's order`() throws {
    let context = try fixtures.context(tickets: try TicketKeyRing())
    let client = [
      "openssl", "s_client", "-connect", "127.0.0.2:\(server.port)", "-ign_eof", "-showcerts",
      "-nameopt", "RFC2253",
    ]
    let (outcomes, _, output) = try server.serve(client: client, input: "hi\n") { _ in context }
    #expect(outcomes[0].received == Array("hi\n".utf8))
    #expect(output.split(separator: "Post-Handshake New Session Ticket arrived").count == 2)
    #expect(output.contains("Max Early Data: 0"))
    #expect(output.contains("TLS session ticket lifetime hint: 86400"))
    let subjects = output.split(separator: "\n").filter { $0.contains(" s:") }
    #expect(subjects == [" 0 s:CN=localhost,O=Example", " 1 s:CN=Intermediate,O=Example"])
  }

  @Test func `reports the version of OpenSSL`() {
    #expect(openSSLVersionText().hasPrefix("OpenSSL \(openSSLMajorVersion)."))
  }
}
