import Configuration
import Glibc
import Sys
import TestSupport
import Testing

@testable import Operator

/// A start, set-up, the install command and the diagnosis, after the files that set-up has copied
/// were overwritten.
@Suite struct FollowSourceTests {
  private static let day: Int64 = 86_400

  let host = FakeHost()
  let authority: Authority
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let first: Authority.Pair
  let second: Authority.Pair

  init() throws {
    authority = try Authority("source")
    first = try authority.issue("localhost", from: Self.date(-3))
    second = try authority.issue("localhost", from: Self.date(-2))
    try overwrite(with: first)
    #expect(setUp() == .success)
  }

  /// So many days from now, as `openssl ca` reads it.
  private static func date(_ days: Double) -> String {
    let time = WallClock.now() + Int64(days * Double(day))
    return WallClock.text(time).filter(\.isNumber) + "Z"
  }

  @discardableResult
  private func setUp(_ flags: String = "") -> ExitCode {
    host.setUp("\(simplest) -c \(source.certificate) -k \(source.key) \(flags)")
  }

  private func overwrite(_ files: Authority.Pair? = nil, with pair: Authority.Pair) throws {
    try Scratch.write(try Scratch.read(pair.certificate), to: (files ?? source).certificate)
    try Scratch.write(try Scratch.read(pair.key), to: (files ?? source).key)
  }

  private func isLive(_ pair: Authority.Pair, slot number: Int = 0) throws -> Bool {
    let slot = host.layout.slots[number]
    return try host[file: slot.chain] == Scratch.read(pair.certificate)
      && host[file: slot.key] == Scratch.read(pair.key)
  }

  /// Whether this pair is live after a start.
  private func starts(with pair: Authority.Pair) throws -> Bool {
    #expect(host.followSource() == .success)
    #expect(host.systemctlCalls.isEmpty)
    return try isLive(pair)
  }

  private func diagnosis() throws -> [CheckResult] {
    SourceCheck(service: try #require(try host.unit(SystemdUnit.service)), host: host).run()
  }

  private func statuses() throws -> [CheckResult.Status] { try diagnosis().map(\.status) }

  private var supersededPath: String { Checksums.Record.superseded.path(in: host.layout) }

  // MARK: Set-up

  @Test func setUpRecordsAndPrintsTheSource() {
    #expect(host.variables["REDIRECTOR_CERT_SOURCE"] == source.certificate)
    #expect(host.variables["REDIRECTOR_KEY_SOURCE"] == source.key)
    #expect(host.hasPrinted("follows \(source.certificate) and \(source.key)"))
    #expect(host.hasPrinted("Deleting those files ends the following"))
  }

  @Test func aRelativePathBeginsAtTheShellsDirectoryOnlyIfThatIsOurs() throws {
    let physical = try #require(resolvedPath("."))
    let parent = pathNames(in: physical).dropLast()
    let link = Scratch.file("link")
    // symlink(2) only reads the strings.
    #expect(unsafe symlink(physical, link) == 0)
    for (pwd, expected) in [(link, link), (Scratch.directory, physical), (".", physical)] {
      let directory = WorkingDirectory(environment: ["PWD": pwd], on: host)
      #expect(try directory.absolute("./live/key.pem") == "\(expected)/live/key.pem")
      #expect(try directory.absolute("../a") == "/" + (parent + ["a"]).joined(separator: "/"))
    }
  }

  @Test(arguments: [true, false])
  func theEnvironmentFilesCommandKeepsTheSource(isReadable: Bool) throws {
    try host.renew(second)
    let slot = host.layout.slots[0]
    // chmod(2) only reads the string.
    if !isReadable { unsafe chmod(slot.key, 0o600) }
    let before = host.files
    #expect(host.setUp("\(simplest) -c \(slot.chain) -k \(slot.key)") == .success)
    #expect(host.files == before)
    #expect(try starts(with: second))
  }

  @Test func anotherSourcePathRestartsNothing() throws {
    let process = host.systemd.process
    #expect(host.setUp("\(simplest) -c \(first.certificate) -k \(first.key)") == .success)
    #expect(host.variables["REDIRECTOR_CERT_SOURCE"] == first.certificate)
    #expect(host.systemd.process == process)
    try overwrite(with: second)
    #expect(try starts(with: first))
  }

  @Test func aPairInPlaceHasNoSource() throws {
    let combined = "\(host.layout.directory)/secret.pem"
    host[file: combined] = try Scratch.read(first.certificate) + Scratch.read(first.key)
    #expect(host.setUp("\(simplest) -c \(combined)") == .success)
    #expect(host.variables["REDIRECTOR_CERT_SOURCE"] == nil)
    #expect(try statuses() == [])
  }

  // MARK: The later action wins

  @Test func aRenewalIsInstalledOnce() throws {
    try overwrite(with: second)
    #expect(try statuses() == [.warn])
    #expect(try starts(with: second))
    #expect(try host[file: host.layout.slots[0].key + "~"] == Scratch.read(first.key))
    #expect(try statuses() == [.ok])
    #expect(try starts(with: second) && host.steps == 0 && host.output.isEmpty)
    #expect(setUp() == .success && host.steps == 0)
  }

  @Test(arguments: [FakeHost.RenewalMode.byHand, .hook, nil])
  func anUnchangedSourceLeavesARenewedPair(mode: FakeHost.RenewalMode?) throws {
    if let mode {
      try host.renew(second, as: mode)
    } else {
      // As an agent's template does.
      host[file: host.layout.slots[0].chain] = try Scratch.read(second.certificate)
      host[file: host.layout.slots[0].key] = try Scratch.read(second.key)
    }
    #expect(try starts(with: second))
    #expect(try statuses() == [.ok])
  }

  @Test(arguments: [true, false])
  func theCommandsPairOutlastsAnEarlierOverwrite(hasStarted: Bool) throws {
    try overwrite(with: second)
    if hasStarted { #expect(try starts(with: second)) }
    #expect(try host.renew(first) == .success)
    #expect(try starts(with: first))
    #expect(try statuses() == [.warn])
    #expect(setUp() == .success)
    #expect(try starts(with: first))

    let third = try authority.issue("localhost", from: Self.date(-1))
    try host.renew(first)
    try overwrite(with: third)
    #expect(try starts(with: third))
    #expect(host[file: supersededPath] == nil)
  }

  @Test func theFirstPairThatIsPutBackUndoesNoRotation() throws {
    try overwrite(with: second)
    try host.renew(second)
    #expect(try starts(with: second))
    try overwrite(with: first)
    #expect(try starts(with: second))
    #expect(setUp() == .success && host.steps == 0)
    #expect(try starts(with: second))
    #expect(try statuses() == [.warn])
    #expect(try diagnosis()[0].message.contains("put back"))
  }

  @Test func anOlderPairIsInstalledOnlyOverOneFromTheSource() throws {
    try overwrite(with: second)
    #expect(try starts(with: second))
    try overwrite(with: first)
    #expect(try starts(with: first))

    let third = try authority.issue("localhost", from: Self.date(-1))
    try host.renew(third, as: .hook)
    try overwrite(with: second)
    #expect(try starts(with: third))
    #expect(host.hasPrinted("older than the live certificate"))
    #expect(try statuses() == [.warn])
  }

  @Test func theCommandWarnsIfItCannotReadTheSource() throws {
    host.sourceFailure = .unreadable(path: source.key, .unreadable(EACCES))
    #expect(try host.renew(second) == .success && isLive(second))
    #expect(host.hasPrinted("the next start may install"))
    host.sourceFailure = .gone
    #expect(try host.renew(first) == .success && !host.hasPrinted("the next start"))
  }

  // MARK: Only a renewal

  @Test func halfAPairIsTriedAgainAtTheNextStart() throws {
    try Scratch.write(try Scratch.read(second.certificate), to: source.certificate)
    #expect(try starts(with: first))
    #expect(host.hasPrinted("use the key that this certificate was issued for"))
    #expect(try statuses() == [.fail])
    try overwrite(with: Authority.Pair(certificate: first.certificate, key: second.key))
    #expect(try statuses() == [.warn])
    try overwrite(with: second)
    #expect(try starts(with: second))
  }

  enum Change: CaseIterable {
    case otherNames, lostName, otherAuthority, notValidYet, expired
  }

  private func pair(with change: Change) throws -> Authority.Pair {
    switch change {
    case .otherNames: try authority.issue("mail", extensions: "subjectAltName=DNS:mail")
    case .lostName: try authority.issue("localhost", extensions: "subjectAltName=DNS:localhost")
    case .otherAuthority: try Authority("unknown").issue("localhost")
    case .notValidYet: try authority.issue("localhost", from: Self.date(0.02))
    case .expired: try authority.issue("localhost", from: Self.date(-2), until: Self.date(-1))
    }
  }

  @Test(arguments: [
    (Change.otherNames, "shares no name", CheckResult.Status.warn),
    (.lostName, "lacks names of the live certificate: IP:127.0.0.1", .fail),
    (.otherAuthority, "another CA, `CN=unknown`", .fail),
    (.notValidYet, "not valid", .fail),
    (.expired, "expired", .fail),
  ])
  func whatIsNoRenewalIsRefusedWithItsCause(
    change: Change, cause: String, status: CheckResult.Status
  ) throws {
    try overwrite(with: pair(with: change))
    #expect(try starts(with: first) && host.steps == 0)
    #expect(host.hasPrinted(cause), "\(host.output)")
    #expect(try statuses() == [status])
    #expect(try diagnosis()[0].message.contains(cause))
  }

  @Test(arguments: [Change.lostName, .otherAuthority, .otherNames])
  func inTheLastSixthAnyPairWithALiveNameIsInstalled(change: Change) throws {
    let ending = try authority.issue("localhost", from: Self.date(-20), until: Self.date(1))
    try host.renew(ending)
    let new = try pair(with: change)
    try overwrite(with: new)
    #expect(try starts(with: change == .otherNames ? ending : new))
  }

  @Test func anotherCAWhoseRootTheHostKnowsIsFollowed() throws {
    let other = try Authority("known")
    setUp("--vault-cacert \(other.pair.certificate)")
    let new = try other.issue("localhost")
    try overwrite(with: new)
    #expect(try starts(with: new))
  }

  @Test func theServicesOwnPolicyJudgesTheKey() throws {
    let rsa = try authority.issue("localhost", key: ["rsa:2048"])
    try overwrite(with: rsa)
    let settings = try #require(host[file: host.layout.environmentFile])
    host[file: host.layout.environmentFile] =
      settings + "VAULT_REDIRECTOR_TLS_CIPHERS=DEFAULT:@SECLEVEL=3\n"
    #expect(try starts(with: first))
    #expect(host.hasPrinted("too small"), "\(host.output)")
    host[file: host.layout.environmentFile] = settings
    #expect(try starts(with: rsa))
  }

  @Test func twoSourcesFeedTheirSlotsAndNeverGetOneTypeOfKey() throws {
    let rsa = try (0..<2).map { _ in try authority.issue("localhost", key: ["rsa:2048"]) }
    let other = Authority.Pair(certificate: Scratch.file("rsa.pem"), key: Scratch.file("rsa.key"))
    try overwrite(other, with: rsa[0])
    #expect(setUp("-c \(other.certificate) -k \(other.key)") == .success)

    let third = try authority.issue("localhost")
    try overwrite(with: second)
    try overwrite(other, with: third)
    #expect(try starts(with: second) && isLive(rsa[0], slot: 1))
    #expect(host.hasPrinted("two pairs with one type of key"))
    #expect(try statuses() == [.ok, .fail])

    try overwrite(with: rsa[1])
    #expect(try starts(with: rsa[1]) && isLive(third, slot: 1))
  }

  @Test func aSlotThatTheServiceNoLongerReadsIsLeftAlone() throws {
    let slot = host.layout.slots[0]
    host[file: host.layout.environmentFile]?.replace(
      "CERT_PATH=\(slot.chain)", with: "CERT_PATH=\(first.certificate)")
    try overwrite(with: second)
    #expect(try starts(with: first))
  }

  // MARK: Obstacles

  @Test func aSourceThatIsGoneIsNoProblem() throws {
    host[file: source.key] = nil
    #expect(try starts(with: first) && host.output.isEmpty)
    #expect(try statuses() == [])
  }

  @Test(arguments: [SourceFailure.timedOut, .refused(.everyoneMayWrite(directory: "/tmp"))])
  func everyCommandSaysWhyASourceCannotBeFollowed(failure: SourceFailure) throws {
    host.sourceFailure = failure
    #expect(setUp("--dry-run") == .success)
    #expect(host.hasPrinted("cannot be followed: \(failure)") && !host.hasPrinted("Each start"))
    try overwrite(with: second)
    #expect(try starts(with: first) && host.hasPrinted("\(failure)"))
    #expect(try statuses() == [.warn])
  }

  @Test(arguments: [nil, Journal.Phase.staged, .applying])
  func anotherRunIsNeitherAwaitedNorRepaired(journal: Journal.Phase?) throws {
    try overwrite(with: second)
    host.isLocked = journal == nil
    if let journal { host[file: journal.path(in: host.layout)] = #"{"version":1,"files":[]}"# }
    #expect(try starts(with: first) && host.steps == 0)
    #expect(host.hasPrinted("a set-up or renewal is running, or was interrupted"))
  }

  @Test func theDiagnosisNoticesADropInThatRemovesTheCommand() throws {
    host.systemd.serviceProperties["ExecReload"] = []
    #expect(try statuses() == [.warn, .ok])
    #expect(try diagnosis()[0].message.hasPrefix("a reload does not follow"))
  }
}
