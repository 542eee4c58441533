import Configuration
import Discovery
import TLS
import TestSupport
import Testing

@testable import Operator

/// Set-up and `install-certificate` with files that are renewed.
@Suite struct RenewalTests {
  let host = FakeHost()
  let authority: Authority
  let first: Authority.Pair
  let second: Authority.Pair

  init() throws {
    authority = try Authority("renewal")
    first = try authority.issue("localhost", from: "20250101000000Z")
    second = try authority.issue("localhost")
  }

  private func flags(_ pair: Authority.Pair) -> String { "-c \(pair.certificate) -k \(pair.key)" }
  private func installed(_ name: String) -> String? {
    host[file: "\(host.layout.directory)/\(name)"]
  }

  @Test func theFirstCommandKeepsARotatedPairUntilItsSourceChanges() throws {
    host.setUp("\(simplest) \(flags(first))")
    try host.renew(second)
    #expect(host.setUp("\(simplest) \(flags(first)) --hold 5") == .success)
    #expect(try installed("chain.pem") == Scratch.read(second.certificate))
    #expect(host.hasPrinted("To replace it: vault-redirector-install-certificate"))

    let third = try authority.issue("localhost", from: "20240101000000Z")
    host.setUp("\(simplest) \(flags(third)) --hold 5")
    #expect(try installed("key.pem") == Scratch.read(third.key))
    #expect(try installed("key.pem~") == Scratch.read(second.key))
  }

  @Test(arguments: [FakeHost.RenewalMode.byHand, .hook])
  func aChainWithoutItsLeafIsNotBlamedOnTheKey(mode: FakeHost.RenewalMode) throws {
    try host.renew(first)
    let intermediate = try Authority("intermediate", issuer: authority)
    let leaf = try intermediate.issue("localhost")
    let issuers = Authority.Pair(certificate: intermediate.pair.certificate, key: leaf.key)
    #expect(try host.renew(issuers, as: mode) == .configuration)
    #expect(host.hasPrinted("has no leaf") && !host.hasPrinted("use the key"))

    let mismatch = Authority.Pair(certificate: leaf.certificate, key: second.key)
    #expect(try host.renew(mismatch, as: mode) == .configuration)
    #expect(host.hasPrinted("use the key") && !host.hasPrinted("has no leaf"))
  }

  @Test(arguments: [true, false]) func withoutARecordTheLaterPairWins(isSourceLater: Bool) throws {
    try host.renew(isSourceLater ? first : second)
    #expect(host.setUp("\(simplest) \(flags(isSourceLater ? second : first))") == .success)
    #expect(try installed("chain.pem") == Scratch.read(second.certificate))
    #expect(host.hasPrinted("is kept") == !isSourceLater)
  }

  @Test func withoutARecordALongerChainOfTheSameLeafIsInstalled() throws {
    try host.renew(first)
    let chain = try Scratch.join(first.certificate, authority.pair.certificate)
    #expect(host.setUp("\(simplest) -c \(chain) -k \(first.key)") == .success)
    #expect(try installed("chain.pem") == Scratch.read(chain))
    #expect(!host.hasPrinted("is kept"))
  }

  /// With the settings from systemd, from the environment file, and from neither.
  @Test(arguments: ["shown", "file", "none"])
  func aCallerWithFewRightsReplacesThePairOfItsOwnType(settings: String) throws {
    let rsa = try (0..<2).map { _ in try authority.issue("localhost", key: ["rsa:2048"]) }
    host.setUp("\(simplest) \(flags(first)) \(flags(rsa[0]))")
    host.canRunUnits = false
    var key = "other-key.pem"
    if settings != "file" { host[file: host.layout.environmentFile] = nil }
    if settings == "shown" {
      key = "rsa key.pem"
      let directory = host.layout.directory
      host[file: "\(directory)/\(key)"] = installed("other-key.pem")
      host.systemd.serviceProperties["Environment"] = [
        "VAULT_REDIRECTOR_CERT_PATH=\(directory)/chain.pem,\(directory)/other-chain.pem "
          + "\"VAULT_REDIRECTOR_KEY_PATH=\(directory)/key.pem,\(directory)/\(key)\""
      ]
    }
    #expect(try host.renew(rsa[1]) == .success)
    #expect(try installed(key) == Scratch.read(rsa[1].key))
    #expect(try installed("key.pem") == Scratch.read(first.key))
    #expect(try host.renew(authority.issue("localhost", key: ["ed25519"])) == .configuration)
  }

  @Test(arguments: [
    ("LoadCredential=tls.key:DIRECTORY/private.key", "tls.key", true),
    ("LoadCredential=tls:DIRECTORY", "tls_private.key", true),
    ("LoadCredential=tls.key:/etc/ssl/tls.key", "tls.key", false),
    ("LoadCredential=tls.key:DIRECTORY/private.key\nLoadCredential=", "tls.key", false),
    ("LoadCredentialEncrypted=tls.key:DIRECTORY/private.key", "tls.key", false),
    ("LoadCredential=k:DIRECTORY/private.key\nLoadCredentialEncrypted=k:/etc/k", "k", false),
    ("LoadCredentialEncrypted=k:/etc/k\nLoadCredential=k:DIRECTORY/private.key", "k", true),
    ("LoadCredential=k:DIRECTORY/private.key\nLoadCredentialEncrypted=", "k", false),
    ("LoadCredential=k:DIRECTORY/private.key\nLoadCredential=k", "k", false),
    ("LoadCredential=tls:DIRECTORY\nLoadCredentialEncrypted=tls:/etc/k", "tls_private.key", false),
  ])
  func aCredentialIsFollowedToItsSource(lines: String, name: String, installs: Bool) throws {
    let directory = host.layout.directory
    host[file: "\(host.layout.unitDirectory)/\(SystemdUnit.service).d/key.conf"] =
      "[Service]\n" + lines.replacing("DIRECTORY", with: directory)
    host[file: host.layout.environmentFile] = "OPTIONS=-c \(directory)/chain.pem -k cred:\(name)"
    #expect(try host.renew(second) == (installs ? .success : .configuration))
    #expect(try installed("private.key") == (installs ? Scratch.read(second.key) : nil))
    #expect((installed("chain.pem") != nil) == installs)
    #expect(installed("key.pem") == nil)
  }

  /// Beside it, the plain directory `vault_tls` has the key.
  @Test(arguments: [
    ("LoadCredentialEncrypted=vault:OTHER/file", true),
    ("LoadCredentialEncrypted=vault:OTHER/missing", true),
    ("LoadCredentialEncrypted=vault", true),
    ("LoadCredential=vault:OTHER/file", true),
    ("LoadCredential=vault", true),
    ("LoadCredential=vault:OTHER/%H", true),
    ("LoadCredentialEncrypted=vault:OTHER/without", true),
    ("LoadCredentialEncrypted=vault:OTHER/with", false),
    ("LoadCredentialEncrypted=vault:OTHER/below", false),
    ("LoadCredentialEncrypted=vault:OTHER/link", false),
    ("LoadCredentialEncrypted=vault:OTHER/closed/file", false),
    ("LoadCredentialEncrypted=vault:%E/vault", false),
  ])
  func onlyADirectoryCredentialHasNamesBelowIt(line: String, installs: Bool) throws {
    let directory = host.layout.directory
    let other = "\(directory)/other"
    for name in ["file", "without/key.pem", "with/tls_key.pem", "below/tls/key.pem", "closed/file"]
    {
      host[file: "\(other)/\(name)"] = "encrypted"
    }
    try Subprocess.run("ln", "-s", "with", "\(other)/link")
    host.unreadable = ["\(other)/closed/"]
    host[file: "\(directory)/tls/key.pem"] = "old"
    host[file: "\(host.layout.unitDirectory)/\(SystemdUnit.service).d/key.conf"] = """
      [Service]
      \(line.replacing("OTHER", with: other))
      LoadCredential=vault_tls:\(directory)/tls
      """
    host[file: host.layout.environmentFile] =
      "OPTIONS=-c \(directory)/chain.pem -k cred:vault_tls_key.pem"
    #expect(try host.renew(second) == (installs ? .success : .configuration))
    #expect(try installed("tls/key.pem") == (installs ? Scratch.read(second.key) : "old"))
    #expect(host.hasPrinted("whose source is encrypted") == !installs)
  }

  @Test func aPlainDirectoryCredentialIsFoundThroughALink() throws {
    let directory = host.layout.directory
    host[file: "\(directory)/v1/key.pem"] = "old"
    try Subprocess.run("ln", "-s", "v1", "\(directory)/current")
    host[file: "\(host.layout.unitDirectory)/\(SystemdUnit.service).d/key.conf"] =
      "[Service]\nLoadCredential=tls:\(directory)/current"
    host[file: host.layout.environmentFile] =
      "OPTIONS=-c \(directory)/chain.pem -k cred:tls_key.pem"
    #expect(try host.renew(second) == .success)
    #expect(try installed("v1/key.pem") == Scratch.read(second.key))
  }

  @Test func aMissingDirectoryIsNotCalledOutside() throws {
    let directory = "\(host.layout.directory)/missing"
    host[file: host.layout.environmentFile] = "OPTIONS=-c \(directory)/a -k \(directory)/b"
    #expect(try host.renew(second) == .configuration)
    #expect(host.hasPrinted("whose directory is missing"))
  }

  private func useDirectoryCredential(files: [String]) {
    let directory = host.layout.directory
    host[file: "\(host.layout.unitDirectory)/\(SystemdUnit.service).d/key.conf"] =
      "[Service]\nLoadCredential=tls:\(directory)"
    host[file: host.layout.environmentFile] = "OPTIONS=-c \(directory)/chain.pem -k cred:tls_a_b_c"
    for name in files { host[file: "\(directory)/\(name)"] = "old" }
  }

  @Test(
    arguments: [
      (["a/b/c"], "a/b/c"), (["a_b/c"], "a_b/c"), (["a/b_c", "a/b/other"], "a/b_c"),
      (["a_b_c", "a/b_c"], "a/b_c"), (["a", "a_b_c"], "a_b_c"), (["a/other"], "a_b_c"),
    ] as [([String], String)])
  func aDirectoryCredentialIncludesItsSubdirectories(files: [String], read: String) throws {
    useDirectoryCredential(files: files)
    #expect(try host.renew(second) == .success)
    let key = try Scratch.read(second.key)
    #expect(
      host.files.filter { $0.value == key }.map(\.key) == ["\(host.layout.directory)/\(read)"])
  }

  @Test func aClosedSubdirectoryMayHaveTheCredential() throws {
    useDirectoryCredential(files: ["a/b_c"])
    host.unreadable = ["\(host.layout.directory)/a/"]
    #expect(try host.renew(second) == .configuration)
    #expect(host.steps == 0)
  }

  @Test(arguments: [nil, "chain.pem", "key.pem"])
  func withUnreadableSettingsOnlySetupsWholePairIsRenewed(missing: String?) throws {
    host.setUp("\(simplest) \(flags(first))")
    if let missing { host[file: "\(host.layout.directory)/\(missing)"] = nil }
    host.canRunUnits = false
    host.systemd.serviceProperties["EnvironmentFiles"] = [
      "\(host.layout.environmentFile) (ignore_errors=yes)"
    ]
    host.unreadable = [host.layout.environmentFile]
    #expect(try host.renew(second) == (missing == nil ? .success : .configuration))
    #expect(host.hasPrinted("warning: cannot read the service's settings"))
    #expect(try (installed("key.pem") == Scratch.read(second.key)) == (missing == nil))
  }

  @Test func aFirstInstallationInAnImageCreatesSetupsPair() throws {
    host.canRunUnits = false
    #expect(try host.renew(first) == .success)
    #expect(try installed("key.pem") == Scratch.read(first.key))
    #expect(!host.hasPrinted("cannot read"))
  }

  @Test func theInstalledPairIsReadThroughTheHost() throws {
    try host.renew(first)
    let other = try authority.issue("other", extensions: "subjectAltName=DNS:other.example.com")
    host.shadowed[host.layout.slots[0].chain] = try Scratch.read(other.certificate)
    #expect(try host.renew(second) == .lostName)
  }

  @Test func aRenewalInsideTheServiceDoesNotWaitForASetup() throws {
    host.isInsideService = true
    host.isLocked = true
    #expect(try host.renew(first) == .success)
    #expect(host.hasPrinted("skipped") && host.files.isEmpty)
    host.isLocked = false
    #expect(try host.renew(first) == .success)
    #expect(try installed("key.pem") == Scratch.read(first.key))
  }

  @Test func discoveryUsesTheRenewedCA() throws {
    let line = "\(simplest) --vault-cacert \(authority.pair.certificate)"
    let copy = "\(host.layout.directory)/ca.pem"
    host.setUp(line)
    host[file: copy] = try Scratch.read(Authority("next").pair.certificate)
    #expect(host.setUp(line) == .success)
    #expect(host.steps == 0)
    #expect(host.discoveredWith.first?.settings.vaultAuthorities == .file(copy))
    #expect(host.hasPrinted("is kept") && !host.hasPrinted("To replace it"))
  }

  @Test func anExpiredCertificateIsRejected() throws {
    let pair = try authority.issue("localhost", from: "20200101000000Z", until: "20200102000000Z")
    #expect(host.setUp("\(simplest) \(flags(pair))") == .unavailable)
  }

  @Test func eachOfTwoPairsIsReplacedByItsOwnType() throws {
    let rsa = try (0..<2).map { _ in try authority.issue("localhost", key: ["rsa:2048"]) }
    host.setUp("\(simplest) \(flags(first)) \(flags(rsa[0]))")
    #expect(try host.renew(rsa[1]) == .success)
    #expect(try installed("other-key.pem") == Scratch.read(rsa[1].key))
    #expect(try installed("key.pem") == Scratch.read(first.key))
    #expect(try host.renew(authority.issue("localhost", key: ["ed25519"])) == .configuration)
  }

  @Test func aCombinedFileStaysCombined() throws {
    let path = "\(host.layout.directory)/both.pem"
    host[file: path] = try Scratch.read(Scratch.join(first.certificate, first.key))
    host.setUp("\(simplest) -c \(path)")
    #expect(try host.renew(second) == .success)
    #expect(try host[file: path] == Scratch.read(Scratch.join(second.certificate, second.key)))
    #expect(installed("chain.pem") == nil)
  }

  @Test func nothingIsWrittenOutsideTheServicesDirectory() throws {
    host[file: host.layout.environmentFile] = "OPTIONS=\(flags(first))\n"
    let paths = [first.certificate, first.key]
    let before = try paths.map(Scratch.read)
    #expect(try host.renew(second) == .configuration && host.steps == 0)
    #expect(try paths.map(Scratch.read) == before)
  }

  /// The root's cross-certificate may be dropped only if the root is known.
  @Test(arguments: ["", "OPTIONS=--vault-cacert ", "VAULT_CACERT=", "BAO_CAPATH="])
  func theServicesCAsExcuseAShorterChain(setting: String) throws {
    let extensions = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign"
    let cross = try Authority("older").issue(
      "renewal", organization: nil, extensions: extensions, existingKey: authority.pair.key)
    let chain = try Scratch.join(first.certificate, cross.certificate)
    try host.renew(.init(certificate: chain, key: first.key))
    if !setting.isEmpty {
      host[file: host.layout.environmentFile] = setting + authority.pair.certificate
    }
    #expect(try host.renew(second) == (setting.isEmpty ? .unavailable : .success))
  }

  @Test func aNewRootAndItsChainPassInOneRun() throws {
    let extensions = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign"
    let older = try Authority("older")
    let cross = try older.issue(
      "renewal", organization: nil, extensions: extensions, existingKey: authority.pair.key)
    let chain = try Scratch.join(first.certificate, cross.certificate)
    host.setUp("\(simplest) -c \(chain) -k \(first.key) --vault-cacert \(older.pair.certificate)")
    let line = "\(simplest) \(flags(second)) --vault-cacert \(authority.pair.certificate)"
    #expect(host.setUp(line) == .success)
    #expect(try installed("chain.pem") == Scratch.read(second.certificate))
  }
}
