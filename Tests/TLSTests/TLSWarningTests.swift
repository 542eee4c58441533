import TestSupport
import Glibc
import Sys
import TLS
import Testing

/// Tests the warnings: problems that are reported at the start, but do not prevent it.
@Suite struct TLSWarningTests {
  private let fixtures: Fixtures
  /// Read each time, because a certificate is not valid before the second in which it was created.
  private var now: Int64 { Int64(time(nil)) }

  init() throws {
    fixtures = try Fixtures.shared.get()
  }

  private func warnings(_ certificate: String, _ key: String) throws -> [TLSWarning] {
    let pair = TLSConfiguration.CredentialPaths(certificate: certificate, key: key)
    return try fixtures.context([pair]).warnings(at: now)
  }

  @Test func `finds nothing wrong with a correct pair`() throws {
    #expect(try warnings(fixtures.ecdsaChain, fixtures.ecdsaKey) == [])
    let withRoot = try Scratch.join(fixtures.ecdsaChain, fixtures.root)
    #expect(try warnings(withRoot, fixtures.ecdsaKey) == [])
  }

  @Test(
    arguments: [
      (90, 31, .farOff), (90, 30, .lastThird), (90, 15, .lastSixth), (3650, 181, .farOff),
      (3650, 180, .lastThird), (3650, 60, .lastSixth), (3650, -1, .ended),
    ] as [(Int64, Int64, ExpiryStage)])
  func `warns at a third and a sixth of a lifetime, but not years before`(
    days: Int64, left: Int64, stage: ExpiryStage
  ) {
    let list = Expiring.revocationList(
      path: "", issuer: "", lastUpdate: 0, nextUpdate: days * 86_400)
    #expect(list.stage(at: (days - left) * 86_400) == stage)
  }

  @Test func `names a mistyped cipher in a list`() throws {
    var policy = TLSPolicy.intermediate
    policy.ciphers = "ECDHE+AESGCM:ECDHE-RSA-AES128-GCM-SHA265:!RC4:@STRENGTH"
    policy.cipherSuites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA348"
    #expect(
      try fixtures.context(policy: policy).warnings(at: now) == [
        .unknownCipher(option: "--tls-ciphers", name: "ECDHE-RSA-AES128-GCM-SHA265"),
        .unknownCipher(option: "--tls-ciphersuites", name: "TLS_AES_256_GCM_SHA348"),
      ])
  }

  @Test func `reads the cipher names of Vault's tls_cipher_suites`() throws {
    var policy = TLSPolicy.intermediate
    policy.ciphers = """
      TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,\
      ECDHE-RSA-AES128-GCM-SHA256:ECDHE-RSA-AES256-GCM-SHA384:\
      !TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_AES_128_GCM_SHA256
      """
    let context = try fixtures.context(policy: policy)
    #expect(
      context.describe()[2] == "TLS 1.2 ciphers: ECDHE-ECDSA-CHACHA20-POLY1305, "
        + "ECDHE-ECDSA-AES256-GCM-SHA384, ECDHE-RSA-AES128-GCM-SHA256")
    let misplaced = TLSWarning.unknownCipher(
      option: "--tls-ciphers", name: "TLS_AES_128_GCM_SHA256")
    #expect(context.warnings(at: now) == [misplaced])
    #expect(misplaced.description.contains("--tls-ciphersuites"))
  }

  @Test func `finds a certificate that does not belong in the chain`() throws {
    let chain = try Scratch.join(
      try Scratch.join(fixtures.ecdsaLeaf, fixtures.clientAuthority.pair.certificate),
      fixtures.intermediate)
    let expected = TLSWarning.chainOutOfOrder(path: chain, subject: "CN=localhost,O=Example")
    #expect(try warnings(chain, fixtures.ecdsaKey) == [expected])
  }

  @Test(arguments: [true, false])
  func `serves the first of several leaves, and says so`(hasIntermediateBetween: Bool) throws {
    let authority = fixtures.intermediateAuthority
    let old = try authority.issue("localhost")
    let new = try authority.issue("localhost", until: "20400101000000Z", existingKey: old.key)
    let first =
      hasIntermediateBetween
      ? try Scratch.join(old.certificate, fixtures.intermediate) : old.certificate
    let chain = try Scratch.join(first, try Scratch.join(new.certificate, fixtures.intermediate))
    let alone = try fixtures.context([.init(certificate: old.certificate, key: old.key)]).facts[0]
    let pair = TLSConfiguration.CredentialPaths(certificate: chain, key: old.key)

    #expect(try fixtures.context([pair]).facts[0].serial == alone.serial)
    let expected = TLSWarning.severalLeaves(
      path: chain, serial: alone.serial, notAfter: alone.notAfter)
    #expect(try warnings(chain, old.key) == [expected])
    #expect(OutboundCredentials(client: pair).checkClient(at: now).warnings == [expected])
  }

  @Test func `takes a repeated chain neither for several leaves nor for a missing root`() throws {
    let chain = try Scratch.join(fixtures.ecdsaChain, fixtures.ecdsaChain)
    let warnings = try warnings(chain, fixtures.ecdsaKey)
    try #require(warnings.count == 1)
    #expect(warnings[0].description.contains("remove that certificate if it is repeated or spare"))
  }

  @Test func `finds a missing intermediate`() throws {
    let leaf = fixtures.ecdsaLeaf
    let wrong = try Scratch.join(leaf, fixtures.root)
    for path in [leaf, wrong] {
      let expected = TLSWarning.missingIssuer(
        path: path, subject: "CN=localhost,O=Example", issuer: "CN=Intermediate,O=Example")
      #expect(try warnings(path, fixtures.ecdsaKey) == [expected])
      #expect(expected.description.hasPrefix("\(path): "))
    }
  }

  @Test func `finds a leaf that is expired, not yet valid, or without a name`() throws {
    let authority = fixtures.intermediateAuthority
    let old = try authority.issue("old", from: "20200101000000Z", until: "20210101000000Z")
    let new = try authority.issue("new", from: "20400101000000Z", until: "20410101000000Z")
    let nameless = try authority.issue("nameless", extensions: "basicConstraints=CA:FALSE")
    func chain(_ pair: Authority.Pair) throws -> String {
      try Scratch.join(pair.certificate, fixtures.intermediate)
    }
    let oldChain = try chain(old)
    let newChain = try chain(new)
    let namelessChain = try chain(nameless)
    let expired = TLSWarning.expired(
      path: oldChain, subject: "CN=old,O=Example", notAfter: 1_609_459_200)
    #expect(try warnings(oldChain, old.key) == [expired])
    #expect(expired.description.contains("CN=old,O=Example"))
    #expect(expired.description.contains("2021-01-01T00:00:00Z"))
    let early = TLSWarning.notYetValid(
      path: newChain, subject: "CN=new,O=Example", notBefore: 2_208_988_800)
    #expect(try warnings(newChain, new.key) == [early])
    let unnamed = TLSWarning.noSubjectAlternativeName(path: namelessChain)
    #expect(try warnings(namelessChain, nameless.key) == [unnamed])
  }

  @Test(arguments: [(0o600, false), (0o640, false), (0o644, true), (0o602, true)])
  func `finds a key file that every user can read or write`(mode: Int, isFound: Bool) throws {
    let key = try Scratch.write(try Scratch.read(fixtures.ecdsaKey), "mode.key")
    #expect(unsafe chmod(key, mode_t(mode)) == 0)
    let expected = TLSWarning.worldAccessibleSecret(
      path: key, mode: UInt32(mode), advice: restrictionAdvice(for: key))
    #expect(try warnings(fixtures.ecdsaChain, key) == (isFound ? [expected] : []))
    if mode == 0o644 { #expect(expected.description.contains("(mode 0644)")) }
  }

  @Test(arguments: [0o640, 0o644])
  func `accepts the pair's own key in the chain's file, if it is private`(mode: Int) throws {
    let chain = try Scratch.join(fixtures.ecdsaChain, fixtures.ecdsaKey)
    let key = try Scratch.join(fixtures.ecdsaChain, fixtures.ecdsaKey)
    #expect(unsafe chmod(chain, mode_t(mode)) == 0 && chmod(key, 0o600) == 0)
    let open = TLSWarning.worldAccessibleSecret(
      path: chain, mode: UInt32(mode), advice: restrictionAdvice(for: chain))
    #expect(try warnings(chain, key) == (mode == 0o644 ? [open] : []))
  }

  @Test func `finds another key in the chain's file`() throws {
    let chain = try Scratch.join(fixtures.ecdsaChain, fixtures.rsaKey)
    let found = try warnings(chain, fixtures.ecdsaKey).map(\.description)
    #expect(found.count == 1 && found[0].hasSuffix("skipped a private key"))
  }

  @Test func `finds ciphers that Mozilla has dropped`() throws {
    var policy = TLSPolicy.intermediate
    // Without DHE, which the OpenSSL of some machines never offers.
    policy.ciphers = "ECDHE+AESGCM:ECDHE-RSA-AES128-SHA:AES128-GCM-SHA256"
    let warnings = try fixtures.context(policy: policy).warnings(at: now)
    let weak = ["ECDHE-RSA-AES128-SHA", "AES128-GCM-SHA256"]
    #expect(warnings == [.weakCiphers(names: weak)])
    policy.minimumVersion = .tls13
    #expect(try fixtures.context(policy: policy).warnings(at: now) == [])
  }

  @Test func `finds an expired revocation list`() throws {
    let list = try fixtures.clientAuthority.revocationList(nextUpdate: "20210101000000Z")
    let clients = ClientVerification(
      mode: .required, authoritiesPath: fixtures.clientAuthority.pair.certificate,
      revocationListsPath: list)
    let expected = TLSWarning.revocationListExpired(
      path: list, issuer: "CN=Clients", nextUpdate: 1_609_459_200)
    #expect(try fixtures.context(clients: clients).warnings(at: now) == [expected])
  }

  @Test func `accepts a revocation list that is not valid yet, also beside an older one`() throws {
    // The certificates and lists created below are valid by then.
    let later = now + 3600
    let authority = fixtures.clientAuthority
    let list = try authority.revocationList(
      lastUpdate: "20400101000000Z", nextUpdate: "20410101000000Z")
    for path in [list, try Scratch.join(list, try authority.revocationList())] {
      let clients = ClientVerification(
        mode: .required, authoritiesPath: authority.pair.certificate, revocationListsPath: path)
      #expect(try fixtures.context(clients: clients).warnings(at: later).isEmpty)
    }
  }

  @Test func `finds a client CA without a revocation list, unless it has issued another CA`() throws
  {
    // The certificates and lists created below are valid by then.
    let later = now + 3600
    let root = try Authority("Unlisted")
    let other = try Authority("Other")
    let extensions = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign"
    let edwards = try root.issue("Edwards", key: ["ed25519"], extensions: extensions)
    let path = try Scratch.join(
      try Scratch.join(root.pair.certificate, edwards.certificate), other.pair.certificate)
    let list = try other.revocationList()
    var clients = ClientVerification(
      mode: .required, authoritiesPath: path, revocationListsPath: list)
    let found = try fixtures.context(clients: clients).warnings(at: later)
    guard found.count == 1, case .clientsRejected(_, let authority, _, let reason) = found[0] else {
      Issue.record("expected one rejected CA, got \(found)")
      return
    }
    #expect(authority == "CN=Edwards,O=Example")
    #expect(reason.contains("CRL"))
    clients.revocationListsPath = nil
    #expect(try fixtures.context(clients: clients).warnings(at: later) == [])
  }
}
