import Configuration
import Glibc
import Handover
import Sys
import TestSupport
import Testing

@testable import Operator

/// Who may change a source of CAs, what its copy gets, and when a change counts as dealt with.
@Suite struct AuthoritySourceTests: SiteWithEverySource {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let authority: Authority
  let first: Authority.Pair
  let sources: [FileKind: String]
  let other: String

  private static let aGroup = FileWriters(owner: 0, mode: 0o664)

  private var root: String { authority.pair.certificate }
  private var nodes: FileKind { .vaultAuthorities }

  init() throws {
    authority = try Authority("root")
    other = try Authority("other").pair.certificate
    first = try authority.issue("localhost", from: Self.date(-1))
    sources = try Self.writeSources(trusting: authority)
    try overwrite(with: first)
    #expect(repeatSetup() == .success)
  }

  private func editCopy(to certificates: String...) throws {
    host[file: copy(nodes)] = try certificates.map(Scratch.read).joined()
  }

  private func extendedRoot() throws -> String {
    try Authority("root", existingKey: authority.pair.key).pair.certificate
  }

  private func withTrustSettings(_ certificate: String) throws -> String {
    let path = Scratch.file("trusted.pem")
    let command = ["openssl", "x509", "-in", certificate, "-addtrust", "serverAuth", "-out", path]
    try #require(try Subprocess(command).wait().status == 0)
    return path
  }

  // MARK: Other writers

  @Test(arguments: FileKind.authorities)
  func aFileThatOthersMayWriteNeedsSetup(kind: FileKind) throws {
    let path = try #require(sources[kind])
    for file in [path, source.certificate] { host.sourceWriters[file] = Self.aGroup }
    #expect(repeatSetup() == .success)
    #expect(host.hasPrinted("\(path), which other users than root may write; after a change, run"))
    #expect(host.hasPrinted("follows \(source.certificate)"))

    let renewed = try authority.issue("localhost")
    try overwrite(with: renewed)
    try overwrite(kind, with: root, other)
    #expect(try ticks(with: renewed) && has(kind, root))
    #expect(host.refusals.lines.first?.contains("other users than root may write it") == true)
    #expect(try run(commands(in: host.refusals.lines.first)[0]) == .success)
    #expect(isEqual(kind) && isAtRest())
  }

  @Test(arguments: FileKind.authorities, [false, true])
  func aSourceThatIsNamedAgainIsNotUsedInPlace(kind: FileKind, everyoneMayWrite: Bool) throws {
    let path = try #require(sources[kind])
    host.readable.insert(path)
    host.sourceWriters[path] = Self.aGroup
    if everyoneMayWrite { host.sourceDistrust = .everyoneMayWrite(directory: "/srv") }
    try overwrite(kind, with: root, other)
    for _ in 1...2 {
      #expect(repeatSetup() == .success && isEqual(kind))
      #expect(host.variables.values.contains(copy(kind)))
    }
  }

  @Test(
    arguments: [
      ("vault", 0o600, true), ("openbao", 0o644, true), ("consul", 0o640, true),
      ("vault", 0o660, false), ("vault", 0o606, false), ("deploy", 0o600, false),
    ] as [(String, UInt32, Bool)])
  func aServersUserMayOwnASource(user: String, mode: UInt32, isSynced: Bool) throws {
    let path = try #require(sources[nodes])
    host.users[user] = (998, [998])
    host.sourceWriters[path] = FileWriters(owner: 998, mode: mode)
    #expect(repeatSetup() == .success && host.hasPrinted("follows \(path)") == isSynced)
    try overwrite(nodes, with: root, other)
    #expect(try ticks(with: first) && isEqual(nodes) == isSynced)
    #expect(isAtRest(refusals: isSynced ? 0 : 1))
  }

  @Test(arguments: FileKind.authorities, [false, true])
  func aNamedFileIsUsedInPlaceOnlyIfNoOtherUserMayWriteIt(kind: FileKind, isShared: Bool) throws {
    let path = try Scratch.write(Scratch.read(root), "shared.pem")
    host.readable.insert(path)
    if isShared { host.sourceWriters[path] = Self.aGroup }
    for _ in 1...2 {
      #expect(setUp(with: sources.merging([kind: path]) { $1 }, pair: source) == .success)
      #expect(host.variables.values.contains(copy(kind)) == isShared)
    }
    #expect(host.steps == 0)
  }

  @Test(arguments: FileKind.authorities)
  func anUpdateLeavesASharedFileInPlaceAndTheDiagnosisWarns(kind: FileKind) throws {
    let path = try Scratch.write(Scratch.read(root), "shared.pem")
    host.readable.insert(path)
    #expect(setUp(with: sources.merging([kind: path]) { $1 }, pair: source) == .success)
    host.sourceWriters[path] = Self.aGroup
    #expect(host.setUp("--update") == .success && host.steps == 0)
    let warning = try #require(try diagnosis().first { $0.status == .warn })
    #expect(warning.message.hasPrefix("\(path) is used in place"))
    #expect(try run(commands(in: warning.remedy)[0]) == .success)
    #expect(try host.variables.values.contains(copy(kind)) && Set(statuses()) == [.ok])
  }

  @Test func aFileInTheServicesDirectoryIsUsedInPlaceWhoeverWritesIt() throws {
    let path = "\(host.layout.directory)/roots.pem"
    host[file: path] = try Scratch.read(root)
    host.sourceWriters[path] = Self.aGroup
    #expect(
      host.setUp("--update --vault-cacert \(path)") == .success && host["VAULT_CACERT"] == path)
    #expect(try Set(statuses()) == [.ok])
  }

  // MARK: A renewed CA

  @Test(arguments: [FileKind.vaultAuthorities, .consulAuthorities])
  func anExtendedRootIsInstalledAfterTheOldRoot(kind: FileKind) throws {
    let extended = try extendedRoot()
    try overwrite(kind, with: extended)
    #expect(try ticks(with: first) && has(kind, root, extended) && isAtRest())
    #expect(try Set(statuses()) == [.ok])
    #expect(repeatSetup() == .success && isEqual(kind))
    #expect(repeatSetup() == .success && host.steps == 0)
  }

  @Test(arguments: [true, false])
  func aKeptAuthorityOfClientsLeavesTheSourceRejected(isRoot: Bool) throws {
    let clients = FileKind.clientAuthorities
    if isRoot {
      try overwrite(clients, with: extendedRoot())
    } else {
      try overwrite(clients, with: Authority("2026", issuer: authority).pair.certificate, root)
      #expect(try ticks(with: first) && isAtRest())
      try overwrite(clients, with: Authority("2027", issuer: authority).pair.certificate, root)
    }
    #expect(try ticks(with: first) && isAtRest(refusals: 1))
    let renewed = try #require(sources[clients].flatMap { host[file: $0] })
    #expect(host[file: copy(clients)]?.hasSuffix(renewed) == true && !isEqual(clients))
    #expect(host.refusals.lines.first?.contains(isRoot ? "`CN=root`" : "CN=2026") == true)
    #expect(try run(commands(in: host.refusals.lines.first)[0]) == .success)
    #expect(isEqual(clients) && isAtRest())
  }

  @Test(arguments: [true, false])
  func theStatusSaysWhetherTheCopyHasTheSourcesCAs(isRenewal: Bool) throws {
    let path = try #require(sources[nodes])
    try overwrite(nodes, with: isRenewal ? Authority("root").pair.certificate : other)
    let state =
      isRenewal
      ? "still has a certificate that its source, \(path), lacks: `CN=root`"
      : "is not replaced by its source, \(path): it lacks CAs"
    // The first tick installs the renewal, and the second finds it there.
    for _ in 1...2 {
      #expect(try ticks(with: first) && host.refusals.lines.count == 1)
      #expect(host.refusals.lines.first?.hasPrefix("\(copy(nodes)) \(state)") == true)
    }
  }

  @Test func aNewIntermediateIsInstalledAfterTheOldOne() throws {
    let old = try Authority("2026", issuer: authority).pair.certificate
    let new = try Authority("2027", issuer: authority).pair.certificate
    try overwrite(nodes, with: old, root)
    #expect(try ticks(with: first) && isEqual(nodes))
    try overwrite(nodes, with: new, root)
    #expect(try ticks(with: first) && has(nodes, old, new, root) && isAtRest())

    try overwrite(nodes, with: root)
    #expect(try ticks(with: first) && has(nodes, old, new, root) && isAtRest())
  }

  @Test func aKeptCertificateLeavesOnceItHasExpired() throws {
    let extensions = "basicConstraints=CA:TRUE"
    let expired = try authority.issue(
      "expired", extensions: extensions, from: Self.date(-2), until: Self.date(-1))
    let kept = try authority.issue("kept", extensions: extensions).certificate
    try overwrite(nodes, with: expired.certificate, kept, root)
    #expect(try ticks(with: first) && isEqual(nodes))
    try overwrite(nodes, with: root)
    #expect(try ticks(with: first) && has(nodes, kept, root) && isAtRest())
  }

  @Test func aKeptCertificateIsJudgedAgainAlthoughTheSourceIsUnchanged() throws {
    let kept = try authority.issue(
      "kept", extensions: "basicConstraints=CA:TRUE", until: Self.date(1))
    try overwrite(nodes, with: kept.certificate, root)
    #expect(try ticks(with: first))
    try overwrite(nodes, with: root)
    #expect(try ticks(with: first) && has(nodes, kept.certificate, root) && isAtRest())

    let invocation = try host.serviceInvocation()
    let source = try #require(Source.all(in: invocation.environment, host.layout).first)
    var judge = SourceJudge(
      settings: invocation.settings, records: try SourceRecords(on: host), host: host,
      now: WallClock.now() + 2 * 86_400)
    let verdict = judge.verdict(on: source, host.read([source])[0])
    #expect(try verdict.acceptedContent == [Array(Scratch.read(root).utf8)])
  }

  @Test func aCertificateOfClientsThatAnEarlierReleaseHasKeptIsReported() throws {
    let clients = FileKind.clientAuthorities
    let extended = try extendedRoot()
    try overwrite(clients, with: extended)
    #expect(try ticks(with: first) && has(clients, root, extended))
    // 3.1.0 recorded such a source as dealt with.
    let recorded = try SourceRecords(on: host)
    var records = recorded
    records.markLatest([Array(try Scratch.read(extended).utf8)], for: [copy(clients)])
    try Transaction(on: host).run(records.changes(since: recorded, in: host.layout))
    host.refusals = Refusals()
    #expect(try ticks(with: first) && host.refusals.lines.count == 1)
  }

  @Test(arguments: [true, false])
  func aSelfSignedCertificateInAllRolesIsRenewed(keepsKey: Bool) throws {
    let old = try Authority.selfSigned("localhost")
    try overwrite(with: old)
    try overwrite(nodes, with: old.certificate)
    try host.renew(old, as: .forced)
    #expect(try repeatSetup() == .success && isInstalled(old))

    let new = try Authority.selfSigned("localhost", existingKey: keepsKey ? old.key : nil)
    #expect(try host.renew(new) == .unavailable && host.hasPrinted("another CA"))
    try overwrite(with: new)
    try overwrite(nodes, with: new.certificate)
    #expect(try ticks(with: new) && has(nodes, old.certificate, new.certificate))
    #expect(isAtRest(refusals: keepsKey ? 0 : 1))
    if keepsKey { return }
    #expect(try run(commands(in: host.refusals.lines.first)[0]) == .success)
    #expect(try has(nodes, new.certificate) && isAtRest())
  }

  @Test func aReusedFileDoesNotBecomeTrusted() throws {
    try overwrite(nodes, with: other)
    #expect(try ticks(with: first) && has(nodes, root) && isAtRest(refusals: 1))
  }

  @Test func aRenewalBesideAnotherLossInstallsNothing() throws {
    try overwrite(nodes, with: root, other)
    #expect(try ticks(with: first) && isEqual(nodes))
    try overwrite(nodes, with: extendedRoot())
    #expect(try ticks(with: first) && has(nodes, root, other) && isAtRest(refusals: 1))
  }

  @Test(arguments: [true, false])
  func aLossBesideTrustSettingsInstallsNothing(areInstalled: Bool) throws {
    let installed = areInstalled ? try withTrustSettings(root) : root
    try overwrite(nodes, with: installed)
    #expect(try ticks(with: first) && isEqual(nodes))
    try overwrite(nodes, with: areInstalled ? extendedRoot() : withTrustSettings(extendedRoot()))
    #expect(try ticks(with: first) && has(nodes, installed) && isAtRest(refusals: 1))
  }

  // MARK: A key among the CAs

  @Test(arguments: FileKind.authorities)
  func aSyncCopiesNoKey(kind: FileKind) throws {
    try overwrite(kind, with: root, authority.pair.key, other)
    #expect(try ticks(with: first) && has(kind, root, other) && isAtRest())
    #expect(repeatSetup() == .success && host.steps == 0)
  }

  @Test func aKeyBesideTrustSettingsIsRejectedUntilSetupCopiesTheCertificates() throws {
    let trusted = try withTrustSettings(other)
    try overwrite(nodes, with: root, trusted, authority.pair.key)
    #expect(try ticks(with: first) && has(nodes, root))
    #expect(host.refusals.lines.first?.contains("private key beside a TRUSTED") == true)
    #expect(try repeatSetup() == .success && has(nodes, root, trusted) && isAtRest())
  }

  @Test(arguments: [true, false], [true, false])
  func setupCopiesNoKey(isInCopy: Bool, isShared: Bool) throws {
    let path = try #require(sources[nodes])
    if isShared { host.sourceWriters[path] = Self.aGroup }
    try overwrite(nodes, with: authority.pair.key, root)
    if isInCopy {
      try editCopy(to: authority.pair.key, root)
      #expect(try ticks(with: first))
    }
    #expect(try repeatSetup() == .success && has(nodes, root) && isAtRest())
    #expect(!host.files.contains { $0.key.contains("ca.pem") && $0.value.contains("PRIVATE") })
    #expect(repeatSetup() == .success && host.steps == 0 && host.hasPrinted("unchanged: nothing"))
  }

  @Test func setupLosesNoKeyOfAFileThatIsItsOwnSource() throws {
    try editCopy(to: authority.pair.key, root)
    let combined = host[file: copy(nodes)]
    // chmod(2) only reads the string.
    unsafe chmod(copy(nodes), 0o600)
    #expect(setUp(with: sources.merging([nodes: copy(nodes)]) { $1 }, pair: source) == .success)
    #expect(try has(nodes, root) && host[file: copy(nodes) + "~"] == combined)
    #expect(!host.isReadableByService(copy(nodes) + "~"))
  }

  // MARK: What counts as dealt with

  @Test func aRootThatWasAddedToBothFilesDoesNotStayInSilence() throws {
    try overwrite(nodes, with: root, other)
    try editCopy(to: root, other)
    #expect(try ticks(with: first))
    try overwrite(nodes, with: root)
    #expect(try ticks(with: first) && host.refusals.lines.first?.contains("`CN=other`") == true)
    #expect(try repeatSetup() == .success && has(nodes, root) && isAtRest())
  }

  @Test func aTokenThatIsPutBackIsAChange() throws {
    let path = try #require(sources[.consulToken])
    for file in [path, copy(.consulToken)] { host[file: file] = "second-secret\n" }
    #expect(try ticks(with: first))
    host[file: path] = "first-secret\n"
    #expect(try ticks(with: first) && host.refusals.lines.count == 1)
    #expect(repeatSetup() == .success && isEqual(.consulToken))
  }

  @Test func aSourceThatIsStillRejectedIsNotDealtWithByAnEditOfTheCopy() throws {
    let namesake = try Authority("root").pair.certificate
    try overwrite(nodes, with: namesake)
    #expect(try ticks(with: first) && has(nodes, root, namesake))
    try editCopy(to: root, namesake, other)
    #expect(try ticks(with: first) && host.refusals.lines.count == 1)
  }

  @Test func theCopyCanMoveToAnotherCAAfterASyncedExtension() throws {
    let extended = try extendedRoot()
    try overwrite(nodes, with: extended)
    #expect(try ticks(with: first))
    try editCopy(to: root, extended, other)
    #expect(try isAtRest() && has(nodes, root, extended, other))
    try editCopy(to: other)
    #expect(try isAtRest() && repeatSetup() == .success && has(nodes, other))
    try overwrite(nodes, with: other)
    #expect(try repeatSetup() == .success && has(nodes, other) && isAtRest())
  }

  // MARK: A pair from a namesake

  @Test(arguments: [true, false])
  func aPairFromANamesakeNeedsItsRoot(isNamesakeFirst: Bool) throws {
    let namesake = try Authority("root")
    let pair = try namesake.issue("localhost")
    try overwrite(with: pair)
    #expect(try ticks(with: first) && host.refusals.lines.first?.contains("another CA") == true)
    let roots = isNamesakeFirst ? [namesake, authority] : [authority, namesake]
    try overwrite(nodes, with: roots[0].pair.certificate, roots[1].pair.certificate)
    #expect(try ticks(with: pair) && isAtRest())

    let back = try authority.issue("localhost")
    try overwrite(with: back)
    #expect(try ticks(with: back) && isAtRest())
  }

  @Test func withoutTheInstalledRootAmongTheNodesCAsTheNameDecides() throws {
    try overwrite(nodes, with: other)
    #expect(repeatSetup() == .success)
    let pair = try Authority("root").issue("localhost")
    try overwrite(with: pair)
    #expect(try ticks(with: pair))
  }
}
