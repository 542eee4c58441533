import COpenSSL
import Sys
import TestSupport
import Testing

@testable import TLS

@Suite struct TLSCredentialsTests {
  private let fixtures: Fixtures

  init() throws {
    fixtures = try Fixtures.shared.get()
  }

  /// The error from loading a pair and creating a context with it; nil if there is none.
  private func error(certificate: String, key: String) -> TLSError? {
    do throws(TLSError) {
      _ = try TLSConfiguration(credentials: [.init(certificate: certificate, key: key)])
        .load(tickets: try TicketKeyRing())
      return nil
    } catch {
      return error
    }
  }

  private func error(certificate: String) -> TLSError? {
    error(certificate: certificate, key: fixtures.ecdsaKey)
  }

  private func error(key: String) -> TLSError? {
    error(certificate: fixtures.ecdsaChain, key: key)
  }

  @Test func `loads a chain and its key, in two files or one`() throws {
    let both = try Scratch.join(fixtures.ecdsaKey, fixtures.ecdsaChain)
    #expect(error(certificate: fixtures.ecdsaChain, key: fixtures.ecdsaKey) == nil)
    #expect(error(certificate: fixtures.rsaChain, key: fixtures.rsaKey) == nil)
    #expect(error(certificate: both, key: both) == nil)
  }

  @Test func `loads every common form of a key`() throws {
    let traditional = Scratch.file("sec1.key")
    try Subprocess.run("openssl", "ec", "-in", fixtures.ecdsaKey, "-out", traditional)
    let parameters = try Subprocess.run("openssl", "ecparam", "-name", "prime256v1")
    let withParameters = try Scratch.write(parameters + Scratch.read(traditional), "params.key")
    let rsa = Scratch.file("pkcs1.key")
    try Subprocess.run("openssl", "rsa", "-traditional", "-in", fixtures.rsaKey, "-out", rsa)
    #expect(error(key: traditional) == nil)
    #expect(error(key: withParameters) == nil)
    #expect(error(certificate: fixtures.rsaChain, key: rsa) == nil)
  }

  @Test func `reports an unreadable file differently from an unsuitable one`() throws {
    let absent = Scratch.file("absent")
    let unreadable = TLSError.file(path: absent, .unreadable(2))
    #expect(error(certificate: absent) == unreadable)
    #expect(error(key: absent) == unreadable)
    #expect(unreadable.isFileUnreadable)
    #expect(unreadable.description.hasPrefix("\(absent): "))
    #expect(unreadable.description.contains("No such file"))
    let folder = error(certificate: Scratch.directory)
    #expect(folder == .file(path: Scratch.directory, .notRegular(kind: "a directory")))
  }

  @Test func `names what is wrong with a certificate file`() throws {
    let text = try Scratch.read(fixtures.ecdsaChain)
    let empty = try Scratch.write("\n \n", "empty.pem")
    let garbage = try Scratch.write("not a certificate\n", "garbage.pem")
    let truncated = try Scratch.write(String(text.dropLast(200)), "cut.pem")
    let changed = try Scratch.write(text.replacing("MII", with: "AAA"), "changed.pem")
    let large = try Scratch.write(String(repeating: "x", count: 1 << 20 | 1), "large.pem")
    let key = fixtures.ecdsaKey
    #expect(error(certificate: empty) == .empty(path: empty))
    #expect(error(certificate: garbage) == .notPEM(path: garbage, expected: "certificate"))
    #expect(
      error(certificate: key) == .notPEM(path: key, expected: "certificate", found: "a private key")
    )
    #expect(error(certificate: large) == .file(path: large, .tooLarge(bytesMax: 1 << 20)))
    for path in [truncated, changed] {
      guard case .damaged(path, let reason)? = error(certificate: path) else {
        Issue.record("\(path): \(String(describing: error(certificate: path)))")
        continue
      }
      #expect(!reason.isEmpty)
    }
  }

  @Test func `names what is wrong with a key file`() throws {
    let text = try Scratch.read(fixtures.ecdsaKey)
    let empty = try Scratch.write("", "empty.key")
    let truncated = try Scratch.write(String(text.dropLast(100)), "cut.key")
    #expect(error(key: empty) == .empty(path: empty))
    #expect(
      error(key: fixtures.root)
        == .notPEM(path: fixtures.root, expected: "private key", found: "a certificate"))
    guard case .damaged(truncated, _)? = error(key: truncated) else {
      Issue.record("\(String(describing: error(key: truncated)))")
      return
    }
  }

  @Test(arguments: [["-aes128"], ["-traditional", "-aes256"]])
  func `refuses an encrypted key without asking for its password`(options: [String]) throws {
    let path = Scratch.file("encrypted.key")
    let arguments = ["openssl", "pkey", "-in", fixtures.ecdsaKey, "-out", path]
    let (status, output) = try Subprocess(arguments + options + ["-passout", "pass:secret"]).wait()
    #expect(status == 0, "\(output)")
    #expect(error(key: path) == .encryptedKey(path: path))
  }

  @Test func `refuses the key of another certificate`() throws {
    let chain = fixtures.ecdsaChain
    let mismatch = TLSError.keyMismatch(certificatePath: chain, keyPath: fixtures.rsaKey)
    #expect(error(key: fixtures.rsaKey) == mismatch)
    #expect(!mismatch.isFileUnreadable)
    #expect(mismatch.description.contains(fixtures.rsaKey))
    let other = fixtures.clientAuthority.pair.key
    #expect(error(key: other) == .keyMismatch(certificatePath: chain, keyPath: other))
    let issuers = fixtures.intermediateAuthority.pair.key
    #expect(error(key: issuers) == .keyMismatch(certificatePath: chain, keyPath: issuers))
  }

  @Test func `says that a file of issuers has no leaf`() throws {
    let key = fixtures.ecdsaKey
    for file in [fixtures.intermediate, try Scratch.join(fixtures.root, fixtures.intermediate)] {
      let found = try #require(error(certificate: file, key: key))
      #expect(found == .keyMismatch(certificatePath: file, keyPath: key, hasNoLeaf: true))
      #expect(found.description.contains("has no leaf"))
      #expect(found.description.contains("fullchain.pem"))
    }
  }

  @Test func `takes a CA for a leaf if it is self-signed or has a host's name`() throws {
    let named = try fixtures.intermediateAuthority.issue(
      "named", extensions: "basicConstraints=CA:TRUE\nsubjectAltName=IP:127.0.0.1")
    #expect(error(certificate: named.certificate, key: named.key) == nil)
    let key = fixtures.ecdsaKey
    let chain = try Scratch.join(fixtures.intermediate, named.certificate)
    for file in [fixtures.root, named.certificate, chain] {
      #expect(
        error(certificate: file, key: key) == .keyMismatch(certificatePath: file, keyPath: key))
    }
  }

  @Test func `does not blame the file for the key of one of its CAs`() throws {
    let file = try Scratch.join(fixtures.intermediate, fixtures.root)
    let key = fixtures.rootAuthority.pair.key
    #expect(error(certificate: file, key: key) == .keyMismatch(certificatePath: file, keyPath: key))
    #expect(error(certificate: file, key: fixtures.intermediateAuthority.pair.key) == nil)
  }

  @Test func `refuses a weak key`() throws {
    let weak = try fixtures.intermediateAuthority.issue("weak", key: ["rsa:1024"])
    let error = error(certificate: weak.certificate, key: weak.key)
    guard case .tooWeak(weak.certificate, let reason)? = error else {
      Issue.record("\(String(describing: error))")
      return
    }
    #expect(reason.contains("key"))
  }

  @Test(arguments: [true, false])
  func `names a spare certificate that is too weak`(hasShortKey: Bool) throws {
    let spare = try fixtures.clientAuthority.issue(
      "spare", key: hasShortKey ? ["rsa:1024"] : Authority.p256,
      digest: hasShortKey ? "sha256" : "sha1")
    let strong = fixtures.clientAuthority.pair.certificate
    let chain = try Scratch.join(try Scratch.join(fixtures.ecdsaChain, spare.certificate), strong)
    if !hasShortKey, try openSSLServes(spare.certificate) {
      #expect(self.error(certificate: chain) == nil)
      return
    }
    let error = try #require(self.error(certificate: chain))
    #expect(!error.isFileUnreadable)
    #expect(error.description.hasPrefix("\(chain): `CN=spare,O=Example` (serial "))
    #expect(error.description.contains("if clients do not need this certificate, remove it"))
  }

  @Test func `blames a weak leaf before a weak spare certificate`() throws {
    let leaf = try fixtures.intermediateAuthority.issue("leaf", digest: "sha1")
    let spare = try fixtures.intermediateAuthority.issue("spare", digest: "sha1")
    let chain = try Scratch.join(spare.certificate, leaf.certificate)
    if try openSSLServes(leaf.certificate) {
      let context = try fixtures.context([.init(certificate: chain, key: leaf.key)])
      #expect(
        context.rejections(at: WallClock.now()).map(\.cause) == [
          .go(.signatureAlgorithm, isLeaf: true)
        ])
      return
    }
    let error = try #require(self.error(certificate: chain, key: leaf.key))
    #expect(error.description.contains("issue a stronger leaf"))
  }

  /// At security level 2. Whether OpenSSL checks the signature depends on its patch release.
  private func openSSLServes(_ path: String) throws -> Bool {
    let certificate = try PEMFile(path: path).certificates().leaf
    // This function owns the context, which takes its own reference to the certificate.
    let context = unsafe SSL_CTX_new(TLS_server_method())
    defer { unsafe SSL_CTX_free(context) }
    defer { ERR_clear_error() }
    unsafe SSL_CTX_set_security_level(context, 2)
    return unsafe SSL_CTX_use_certificate(context, certificate.pointer) == 1
  }

  @Test func `says that only the first of several keys is read`() throws {
    let keys = try Scratch.join(fixtures.rsaKey, fixtures.ecdsaKey)
    #expect(try #require(error(key: keys)).description.contains("only the first is read"))
  }

  @Test func `refuses two pairs with keys of one type`() throws {
    let other = try fixtures.intermediateAuthority.issue("other")
    let pair = TLSConfiguration.CredentialPaths(certificate: other.certificate, key: other.key)
    let error = TLSError.sameKeyType(
      firstPath: fixtures.ecdsaKey, secondPath: other.key, key: "ECDSA P-256")
    #expect(throws: error) { _ = try fixtures.context([fixtures.ecdsa, fixtures.rsa, pair]) }
  }

  @Test func `reads the same facts from a certificate as the openssl command`() throws {
    let facts = try fixtures.context([fixtures.ecdsa, fixtures.rsa]).facts
    let text = try Subprocess.run(
      "openssl", "x509", "-in", fixtures.ecdsaLeaf, "-noout", "-serial", "-dates", "-dateopt",
      "iso_8601")
    let expected = """
      serial=\(facts[0].serial)
      notBefore=\(WallClock.text(facts[0].notBefore).replacing("T", with: " "))
      notAfter=\(WallClock.text(facts[0].notAfter).replacing("T", with: " "))

      """
    #expect(text == expected)
    #expect(facts[0].subject == "CN=localhost,O=Example")
    #expect(facts[0].issuer == "CN=Intermediate,O=Example")
    #expect(facts[0].commonName == "localhost")
    #expect(facts.map(\.key) == ["ECDSA P-256", "RSA 2048"])
  }

  @Test func `warns in several stages before the expiry`() throws {
    let hour: Int64 = 3600
    let list = Expiring.revocationList(
      path: "list", issuer: "CN=Clients", lastUpdate: 0, nextUpdate: 60 * hour)
    #expect(list.lifetimeSeconds == 60 * hour)
    let stages: [(Int64, ExpiryStage)] = [
      (60 * hour, .farOff), (20 * hour + 1, .farOff), (20 * hour, .lastThird),
      (10 * hour + 1, .lastThird), (10 * hour, .lastSixth), (0, .lastSixth), (-1, .ended),
    ]
    for (left, stage) in stages {
      #expect(list.stage(at: list.end - left) == stage, "\(left)")
    }
    #expect(ExpiryStage.lastSixth > .lastThird)
    #expect(ExpiryStage.allCases.sorted() == ExpiryStage.allCases)
  }

  @Test func `leaf, chain, client authorities and revocation lists can expire`() throws {
    let list = try fixtures.clientAuthority.revocationList()
    let clients = ClientVerification(
      mode: .required, authoritiesPath: fixtures.clientAuthority.pair.certificate,
      revocationListsPath: list)
    let context = try fixtures.context(clients: clients)
    let names = context.expiring.map { item in
      switch item {
      case .certificate(let role, _, let facts): "\(role.rawValue) \(facts.commonName ?? "")"
      case .serverAuthority(let option, _, _): option
      case .revocationList(_, let issuer, _, _): issuer
      }
    }
    #expect(names == ["leaf localhost", "chain Intermediate", "client_ca Clients", "CN=Clients"])
    #expect(context.expiring.allSatisfy { $0.end - $0.start == $0.lifetimeSeconds })
    #expect(context.expiring.allSatisfy { $0.lifetimeSeconds > 29 * 86_400 })
  }
}
