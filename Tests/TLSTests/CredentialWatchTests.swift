import TestSupport
import Glibc
import Sys
import TLS
import Testing

@Suite struct CredentialWatchTests {
  private let fixtures: Fixtures
  private let folder: String
  private var watch: CredentialWatch

  /// Creates a folder with copies of the ECDSA pair.
  init() throws {
    fixtures = try Fixtures.shared.get()
    folder = Scratch.file("live")
    #expect(unsafe mkdir(folder, 0o700) == 0)
    let pair = TLSConfiguration.CredentialPaths(
      certificate: "\(folder)/chain.pem", key: "\(folder)/key.pem")
    try Scratch.write(try Scratch.read(fixtures.ecdsaChain), to: pair.certificate)
    try Scratch.write(try Scratch.read(fixtures.ecdsaKey), to: pair.key)
    watch = try CredentialWatch(
      TLSConfiguration(credentials: [pair]), tickets: try TicketKeyRing())
  }

  /// Replaces the file `name` by a copy of `source` as certbot does: writes a new file, then
  /// renames it.
  private func replace(_ name: String, with source: String) throws {
    try Scratch.write(try Scratch.read(source), to: "\(folder)/\(name).new")
    #expect(unsafe rename("\(folder)/\(name).new", "\(folder)/\(name)") == 0)
  }

  /// The result of a reload; nil if nothing was loaded.
  private func reloaded(_ poll: CredentialWatch.PollResult) -> TLSReloadResult? {
    if case .reloaded(let result) = poll { result } else { nil }
  }

  private var served: String { watch.contexts.load().facts[0].key }

  @Test mutating func `does not load unchanged files again`() {
    #expect(watch.poll() == .unchanged)
    #expect(watch.poll() == .unchanged)
    #expect(watch.contexts.generation == 1)
  }

  @Test mutating func `waits until both files match, and reports a mismatch once`() throws {
    try replace("chain.pem", with: fixtures.rsaChain)
    #expect(watch.poll() == .changing)
    let mismatch = TLSError.keyMismatch(
      certificatePath: "\(folder)/chain.pem", keyPath: "\(folder)/key.pem")
    #expect(reloaded(watch.poll())?.errors == [mismatch])
    #expect(watch.poll() == .unchanged)
    #expect(served == "ECDSA P-256")
    #expect(watch.contexts.generation == 1)
    try replace("key.pem", with: fixtures.rsaKey)
    #expect(watch.poll() == .changing)
    let result = try #require(reloaded(watch.poll()))
    #expect(result.replaced.map(\.old.key) == ["ECDSA P-256"])
    #expect(result.replaced.map(\.new.key) == ["RSA 2048"])
    #expect(result.replaced[0].old.serial != result.replaced[0].new.serial)
    #expect(result.errors.isEmpty)
    #expect(result.warnings.isEmpty)
    #expect(served == "RSA 2048")
    #expect(watch.contexts.generation == 2)
    #expect(watch.poll() == .unchanged)
  }

  @Test mutating func `waits until a file is complete`() throws {
    let text = try Scratch.read(fixtures.ecdsaChain)
    try Scratch.write(String(text.prefix(100)), to: "\(folder)/chain.pem")
    #expect(watch.poll() == .changing)
    try Scratch.write(String(text.prefix(1000)), to: "\(folder)/chain.pem")
    #expect(watch.poll() == .changing)
    try Scratch.write(text, to: "\(folder)/chain.pem")
    #expect(watch.poll() == .changing)
    #expect(reloaded(watch.poll())?.replaced.count == 1, "a complete file was not loaded")
  }

  @Test mutating func `loads a skipped file as soon as it stops changing`() throws {
    let path = "\(folder)/chain.pem"
    let text = try Scratch.read(fixtures.ecdsaChain)
    for count in 1...25 {
      try Scratch.write(text + String(repeating: "\n", count: count), to: path)
      #expect(watch.poll() == .changing)
    }
    try Scratch.write(text, to: path)
    #expect(reloaded(watch.poll())?.errors == [.beingWritten(path: path)])
    #expect(watch.poll() == .changing)
    let result = try #require(reloaded(watch.poll()), "the last state was not loaded")
    #expect(result.errors.isEmpty)
    #expect(result.replaced.count == 1)
    #expect(watch.poll() == .unchanged)
  }

  @Test mutating func `loads a file that was removed and came back unchanged`() throws {
    let path = "\(folder)/key.pem"
    let aside = "\(folder)/aside"
    #expect(unsafe rename(path, aside) == 0)
    #expect(watch.poll() == .changing)
    #expect(reloaded(watch.poll())?.errors == [.file(path: path, .unreadable(ENOENT))])
    #expect(watch.poll() == .unchanged)
    #expect(unsafe rename(aside, path) == 0)
    #expect(watch.poll() == .changing)
    #expect(reloaded(watch.poll())?.replaced.count == 1, "a file that came back was not loaded")
  }

  @Test func `follows a symbolic link that is swapped`() throws {
    // Kubernetes mounts secrets like this: the paths lead through the link `data`, which is
    // replaced in one step.
    for (name, pair) in [("1", fixtures.ecdsa), ("2", fixtures.rsa)] {
      #expect(unsafe mkdir("\(folder)/\(name)", 0o700) == 0)
      try Scratch.write(try Scratch.read(pair.certificate), to: "\(folder)/\(name)/chain")
      try Scratch.write(try Scratch.read(pair.key), to: "\(folder)/\(name)/key")
    }
    #expect(unsafe symlink("1", "\(folder)/data") == 0)
    let pair = TLSConfiguration.CredentialPaths(
      certificate: "\(folder)/data/chain", key: "\(folder)/data/key")
    var watch = try CredentialWatch(
      TLSConfiguration(credentials: [pair]), tickets: try TicketKeyRing())
    func swap(to target: String) {
      #expect(unsafe symlink(target, "\(folder)/data.new") == 0)
      #expect(unsafe rename("\(folder)/data.new", "\(folder)/data") == 0)
    }
    // However often the old files are back, the next change still has to settle.
    for _ in 0..<25 {
      swap(to: "2")
      #expect(watch.poll() == .changing)
      swap(to: "1")
      #expect(watch.poll() == .unchanged)
    }
    swap(to: "2")
    #expect(watch.poll() == .changing)
    #expect(reloaded(watch.poll())?.replaced.count == 1, "a swapped link was not noticed")
    #expect(watch.contexts.load().facts[0].key == "RSA 2048")
  }

  @Test mutating func `loads on demand, even if nothing has changed`() throws {
    let result = watch.reload()
    #expect(result.errors.isEmpty)
    #expect(result.replaced.map(\.old) == result.replaced.map(\.new))
    #expect(watch.contexts.generation == 2)
    try replace("key.pem", with: fixtures.rsaKey)
    #expect(watch.reload().errors.count == 1, "a mismatched pair was loaded")
    // These files were tried already, so the next poll finds nothing new.
    #expect(watch.poll() == .unchanged)
  }

  @Test func `reports a ticket key file that is not valid any more`() throws {
    let keys = try Scratch.write(
      String(repeating: String(repeating: "A", count: 64) + "\n", count: 3), "watched.keys")
    let certificate = try Scratch.write(try Scratch.read(fixtures.ecdsaChain), "watched.pem")
    let pair = TLSConfiguration.CredentialPaths(certificate: certificate, key: fixtures.ecdsaKey)
    let configuration = TLSConfiguration(credentials: [pair], ticketKeyPath: keys)
    #expect(configuration.paths == [certificate, fixtures.ecdsaKey, keys])
    var watch = try CredentialWatch(configuration, tickets: try TicketKeyRing())
    try Scratch.write("bad\n", to: keys)
    #expect(watch.poll() == .changing)
    let errors = try #require(reloaded(watch.poll())).errors
    try #require(errors.count == 1)
    #expect(errors[0].ticketKeyReason(path: keys)?.contains("line 1") == true)
  }

  @Test func `if one file is bad, its old content stays, and the others are loaded`() throws {
    let keys = ["A", "B"].map { letter in
      String(repeating: String(repeating: letter, count: 64) + "\n", count: 3)
    }
    let authority = fixtures.clientAuthority
    let list = try Scratch.write(try Scratch.read(try authority.revocationList()), "kept.crl")
    let tickets = try Scratch.write(keys[0], "kept.keys")
    let chain = "\(folder)/chain.pem"
    let key = "\(folder)/key.pem"
    let configuration = TLSConfiguration(
      credentials: [.init(certificate: chain, key: key), fixtures.rsa],
      clients: ClientVerification(
        mode: .required, authoritiesPath: authority.pair.certificate, revocationListsPath: list),
      ticketKeyPath: tickets)
    var watch = try CredentialWatch(configuration, tickets: try TicketKeyRing())
    func lists(_ watch: CredentialWatch) -> [Expiring] {
      watch.contexts.load().expiring.filter { if case .revocationList = $0 { true } else { false } }
    }
    let old = lists(watch)

    // The new pair is valid, but has the same type of key as the other one.
    try replace("chain.pem", with: fixtures.rsaChain)
    try replace("key.pem", with: fixtures.rsaKey)
    try Scratch.write(
      try Scratch.read(try authority.revocationList(nextUpdate: "20400101000000Z")), to: list)
    try Scratch.write(keys[1], to: tickets)
    var result = watch.reload()
    #expect(
      result.errors
        == [.sameKeyType(firstPath: fixtures.rsaKey, secondPath: key, key: "RSA 2048")])
    #expect(result.replaced.map(\.new.key) == ["RSA 2048"])
    #expect(result.hasNewTicketKey)
    #expect(watch.contexts.load().facts.map(\.key) == ["ECDSA P-256", "RSA 2048"])
    let new = lists(watch)
    #expect(new.map(\.end) == [2_208_988_800])
    #expect(old != new)

    // The old pair is back. The list's file is not a revocation list any more, so the old list
    // stays.
    try replace("chain.pem", with: fixtures.ecdsaChain)
    try replace("key.pem", with: fixtures.ecdsaKey)
    try Scratch.write("none\n", to: list)
    result = watch.reload()
    #expect(result.errors == [.notPEM(path: list, expected: "revocation list")])
    #expect(result.replaced.count == 2)
    #expect(!result.hasNewTicketKey)
    #expect(lists(watch) == new)
  }

  /// Watches a file with the CAs `authorities`, and one with the CRLs `lists`.
  private func watchClients(
    _ authorities: String, _ lists: String
  ) throws -> CredentialWatch {
    let clients = ClientVerification(
      mode: .required, authoritiesPath: authorities, revocationListsPath: lists)
    return try CredentialWatch(
      TLSConfiguration(credentials: [fixtures.ecdsa], clients: clients),
      tickets: try TicketKeyRing())
  }

  @Test func `reports a removed client CA`() throws {
    let kept = fixtures.clientAuthority
    let gone = try Authority("Gone")
    let successor = try Authority("Gone")
    let path = try Scratch.join(kept.pair.certificate, gone.pair.certificate)
    var watch = try watchClients(path, try kept.revocationList())
    // A copy that was cut off between two certificates looks complete.
    let rest = try Scratch.read(kept.pair.certificate)
    try Scratch.write(rest + (try Scratch.read(successor.pair.certificate)), to: path)
    let lost = TLSWarning.clientAuthorityRemoved(path: path, authority: "CN=Gone")
    #expect(watch.reload().warnings.contains(lost))
    #expect(!watch.reload().warnings.contains(lost), "reported again, although nothing has changed")
  }

  @Test mutating func `keeps a valid certificate if the new one is not valid now`() throws {
    let authority = fixtures.intermediateAuthority
    let served = watch.contexts.load().facts
    for (start, end) in [(2020, 2021), (2040, 2041)] {
      let pair = try authority.issue(
        "\(start)", from: "\(start)0101000000Z", until: "\(end)0101000000Z")
      try replace("chain.pem", with: pair.certificate)
      try replace("key.pem", with: pair.key)
      let result = watch.reload()
      #expect(result.errors.count == 1)
      #expect(result.replaced.isEmpty)
      #expect(watch.contexts.load().facts == served)
      #expect(watch.poll() == .unchanged)
    }
  }

  @Test func `never keeps old client CAs or CRLs, even if all clients are rejected`() throws {
    let authority = fixtures.clientAuthority
    let stolen = try Authority("Stolen")
    let path = try Scratch.join(authority.pair.certificate, stolen.pair.certificate)
    let lists = try Scratch.write(try Scratch.read(try authority.revocationList()), "works.crl")
    var watch = try watchClients(path, lists)
    for list in [
      try stolen.revocationList(), try authority.revocationList(nextUpdate: "20210101000000Z"),
    ] {
      try Scratch.write(try Scratch.read(list), to: lists)
      #expect(watch.reload().errors.isEmpty)
      #expect(watch.contexts.load().warnings(at: WallClock.now()).count > 0)
    }
  }

  @Test func `throws if the first load fails`() {
    let pair = TLSConfiguration.CredentialPaths(
      certificate: fixtures.ecdsaChain, key: fixtures.rsaKey)
    #expect(throws: TLSError.self) {
      _ = try CredentialWatch(TLSConfiguration(credentials: [pair]), tickets: try TicketKeyRing())
    }
  }
}
