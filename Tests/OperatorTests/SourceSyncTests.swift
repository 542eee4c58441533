import Configuration
import Glibc
import Sys
import TestSupport
import Testing

@testable import Operator

/// Following, set-up, the install command and the diagnosis, after the pair that set-up has copied was
/// overwritten.
@Suite struct SourceSyncTests: SiteWithSource {
  let host = FakeHost()
  let authority: Authority
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let first: Authority.Pair
  let second: Authority.Pair

  init() throws {
    authority = try Authority("source")
    first = try authority.issue("localhost", from: Self.date(-3), until: Self.date(20))
    second = try authority.issue("localhost", from: Self.date(-2))
    try overwrite(with: first)
    #expect(setUp() == .success)
  }

  private var supersededPath: String { Checksums.Record.superseded.path(in: host.layout) }

  /// As an agent's template does.
  private func writeInstalledFiles(with pair: Authority.Pair) throws {
    host[file: host.layout.slots[0].chain] = try Scratch.read(pair.certificate)
    host[file: host.layout.slots[0].key] = try Scratch.read(pair.key)
  }

  // MARK: Set-up

  @Test func setupRecordsAndPrintsTheSource() {
    #expect(host.variables["REDIRECTOR_CERT_SOURCE"] == source.certificate)
    #expect(host.variables["REDIRECTOR_KEY_SOURCE"] == source.key)
    #expect(host.hasPrinted("follows \(source.certificate) and \(source.key)"))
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
      try writeInstalledFiles(with: second)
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
    #expect(try starts(with: second) && host.hasPrinted("put back") && host.refusals.lines == [])
    #expect(try ticks(with: second) && host.output == [])
  }

  @Test func aSourceThatOnceEqualledItsCopyIsNoChange() throws {
    try overwrite(with: second)
    try writeInstalledFiles(with: second)
    #expect(try ticks(with: second))
    let third = try authority.issue("localhost", from: Self.date(-1))
    try writeInstalledFiles(with: third)
    #expect(try starts(with: third) && host.output == [])
    #expect(try statuses() == [.ok])
    #expect(try setUp() == .success && isInstalled(third))
  }

  /// Each renewal would change one half of the source.
  @Test func anInstalledCopyBecomesNoSource() throws {
    #expect(host.setUp("\(simplest) -c \(host.layout.slots[0].chain) -k \(source.key)") == .success)
    #expect(host.hasPrinted("cannot be followed: the service's own files are no source"))
    try host.renew(second)
    #expect(try ticks(with: second) && host.refusals.lines == [])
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
    #expect(try statuses() == [.fail])
  }

  @Test func theCommandWarnsIfItCannotReadTheSource() throws {
    host.sourceFailure = .unreadable(path: source.key, .unreadable(EACCES))
    #expect(try host.renew(second) == .success && isInstalled(second))
    #expect(host.hasPrinted("may be installed in place"))
    host.sourceFailure = .gone
    #expect(
      try host.renew(first) == .success && !host.hasPrinted("may be installed"))
  }

  // MARK: Only a renewal

  @Test func halfAPairIsTriedAgainAtTheNextStart() throws {
    try Scratch.write(try Scratch.read(second.certificate), to: source.certificate)
    #expect(try starts(with: first))
    #expect(host.hasPrinted("use the key that this certificate was issued for"))
    #expect(try statuses() == [.fail])
    try overwrite(with: Authority.Pair(certificate: first.certificate, key: second.key))
    #expect(try statuses() == [.fail])
    try overwrite(with: second)
    #expect(try starts(with: second) && host.refusals.lines == [])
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
    (Change.otherNames, "shares no name"), (.lostName, "lacks IP:127.0.0.1"),
    (.otherAuthority, "another CA, `CN=unknown`"), (.notValidYet, "not valid"),
    (.expired, "expired"),
  ])
  func whatIsNoRenewalIsRejectedUntilTheCommandForcesIt(change: Change, cause: String) throws {
    let new = try pair(with: change)
    try overwrite(with: new)
    #expect(try starts(with: first) && host.steps == 0)
    #expect(host.hasPrinted(cause), "\(host.output)")
    #expect(try statuses() == [.fail])
    #expect(try diagnosis()[0].message.contains(cause))
    let line = try #require(host.refusals.lines.first)
    #expect(line.contains(source.certificate) && line.contains(cause))
    let command = "install-certificate --force \(source.certificate) \(source.key)"
    #expect(line.contains(change == .notValidYet ? "installed once it is valid" : command))

    #expect(try host.renew(new, as: .forced) == .success && host.refusals.lines == [])
    #expect(try ticks(with: new) && host.refusals.lines == [])
  }

  @Test func setupWithCopiesOfTheInstalledFilesEndsARejection() throws {
    try overwrite(with: pair(with: .otherNames))
    #expect(try ticks(with: first) && host.refusals.lines.count == 1)
    let process = host.systemd.process
    #expect(host.setUp("\(simplest) -c \(first.certificate) -k \(first.key)") == .success)
    #expect(host.refusals.lines == [] && host.systemd.process == process)
  }

  @Test(arguments: [Change.lostName, .otherAuthority, .otherNames], [0.9, 1.1])
  func onlyInTheLastDayAnyPairWithACurrentNameIsInstalled(change: Change, daysLeft: Double) throws {
    let ending = try authority.issue("localhost", from: Self.date(-20), until: Self.date(daysLeft))
    try host.renew(ending)
    let new = try pair(with: change)
    try overwrite(with: new)
    #expect(try starts(with: change == .otherNames || daysLeft > 1 ? ending : new))
  }

  @Test func anotherCAWhoseRootTheHostKnowsIsSynced() throws {
    let other = try Authority("known")
    setUp("--vault-cacert \(other.pair.certificate)")
    let new = try other.issue("localhost")
    try overwrite(with: new)
    #expect(try starts(with: new))
  }

  @Test func theServicesOwnPolicyJudgesTheKey() throws {
    let rsa = try authority.issue("localhost", key: ["rsa:2048"])
    try overwrite(with: rsa)
    let settings = host[file: host.layout.environmentFile]
    add("VAULT_REDIRECTOR_TLS_CIPHERS=DEFAULT:@SECLEVEL=3")
    #expect(try starts(with: first))
    #expect(host.hasPrinted("too small"), "\(host.output)")
    #expect(try host.renew(rsa, as: .forced) == .configuration && isInstalled(first))
    host[file: host.layout.environmentFile] = settings
    #expect(try starts(with: rsa))
  }

  @Test func anInvalidPolicyDoesNotStopTheCommand() throws {
    add("VAULT_REDIRECTOR_TLS_CIPHERS=NONSENSE")
    #expect(try host.renew(second, as: .hook) == .success && isInstalled(second))
  }

  @Test(arguments: [("VAULT", true), ("BAO", true), ("CONSUL", false)])
  func aPairThatTheServicePresentsMustKeepClientAuth(prefix: String, isPresented: Bool) throws {
    let slot = host.layout.slots[0]
    let variables = ["\(prefix)_CLIENT_CERT": slot.chain, "\(prefix)_CLIENT_KEY": slot.key]
    for (name, value) in variables { add("\(name)=\(value)") }
    let extensions = Authority.leafExtensions + "\nextendedKeyUsage=serverAuth"
    let forServers = try authority.issue("localhost", extensions: extensions)
    try overwrite(with: forServers)
    // With seeds, Consul's variables have no effect.
    #expect(try ticks(with: isPresented ? first : forServers))
    guard isPresented else { return }
    #expect(host.refusals.lines.first?.contains("clientAuth") == true)
    #expect(
      setUp("--force", environment: variables) == .unavailable && host.hasPrinted("clientAuth"))
    for mode in [FakeHost.RenewalMode.hook, .byHand] {
      #expect(try host.renew(forServers, as: mode) == .unavailable && isInstalled(first))
    }
    #expect(try host.renew(forServers, as: .forced) == .success && isInstalled(forServers))
    let next = try authority.issue("localhost", extensions: extensions)
    #expect(try host.renew(next, as: .hook) == .success && isInstalled(next))
  }

  @Test(arguments: [false, true], [false, true])
  func aClientPairThatIsAlsoServedUsesTheInstalledFiles(
    namesInstalledChain: Bool, namesInstalledKey: Bool
  ) throws {
    let fresh = FakeHost()
    let slot = fresh.layout.slots[0]
    fresh.hiddenDirectories = [source.certificate, source.key].map(parentDirectory)
    let variables = [
      "VAULT_CLIENT_CERT": namesInstalledChain ? slot.chain : source.certificate,
      "VAULT_CLIENT_KEY": namesInstalledKey ? slot.key : source.key,
    ]
    let command = "\(simplest) -c \(source.certificate) -k \(source.key)"
    #expect(fresh.setUp(command, environment: variables) == .success, "\(fresh.output)")
    #expect(["VAULT_CLIENT_CERT", "VAULT_CLIENT_KEY"].map { fresh.variables[$0] } == slot.paths)
    #expect(fresh.setUp(command, environment: variables) == .success && fresh.steps == 0)

    let extensions = Authority.leafExtensions + "\nextendedKeyUsage=serverAuth"
    try overwrite(with: authority.issue("localhost", extensions: extensions))
    #expect(
      fresh.setUp(command, environment: variables) == .unavailable && fresh.hasPrinted("clientAuth")
    )
  }

  @Test func twoSourcesFeedTheirSlotsAndNeverGetOneTypeOfKey() throws {
    let rsa = try (0..<2).map { _ in try authority.issue("localhost", key: ["rsa:2048"]) }
    let other = Authority.Pair(certificate: Scratch.file("rsa.pem"), key: Scratch.file("rsa.key"))
    try overwrite(other, with: rsa[0])
    #expect(setUp("-c \(other.certificate) -k \(other.key)") == .success)

    let third = try authority.issue("localhost")
    try overwrite(with: second)
    try overwrite(other, with: third)
    #expect(try starts(with: second) && isInstalled(rsa[0], slot: 1))
    #expect(host.hasPrinted("two pairs with one type of key"))
    #expect(try statuses() == [.ok, .fail])

    try overwrite(other, with: pair(with: .lostName))
    #expect(try starts(with: second) && host.hasPrinted("lacks IP") && !host.hasPrinted("--force"))

    try overwrite(other, with: third)
    try overwrite(with: rsa[1])
    #expect(try starts(with: rsa[1]) && isInstalled(third, slot: 1))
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

  @Test(arguments: [SourceFailure.timedOut, .fileSystem("FUSE"), nil])
  func setupRecordsNoSourceThatCannotBeSynced(failure: SourceFailure?) throws {
    host.sourceFailure = failure
    host.sourceDistrust = .everyoneMayWrite(directory: "/tmp")
    #expect(setUp() == .success)
    #expect(
      host.hasPrinted("cannot be followed: \(failure?.description ?? "every user may write /tmp")"))
    #expect(host.variables["REDIRECTOR_CERT_SOURCE"] == nil)
    try overwrite(with: second)
    #expect(try starts(with: first) && host.output == [] && statuses() == [])
    #expect(try check().advice.map(\.check) == ["source"])
  }

  @Test func aRecordedSourceThatOthersMayWriteIsRejectedOnlyIfItHasChanged() throws {
    host.sourceDistrust = .everyoneMayWrite(directory: "/tmp")
    try writeInstalledFiles(with: second)
    #expect(try starts(with: second) && host.output == [] && statuses() == [.ok])
    let third = try authority.issue("localhost")
    try overwrite(with: third)
    #expect(try ticks(with: second) && statuses() == [.fail])
    #expect(host.refusals.lines.first?.contains("every user may write /tmp") == true)
    #expect(try host.renew(second) == .success && host.refusals.lines == [])
  }

  @Test(arguments: [
    (SourceFailure.timedOut, CheckResult.Status.fail), (.fileSystem("FUSE"), .warn),
  ])
  func aSourceThatCannotBeReadIsRejectedUnlessItIsOnFUSE(
    failure: SourceFailure, status: CheckResult.Status
  ) throws {
    host.sourceFailure = failure
    #expect(try starts(with: first) && statuses() == [status])
    #expect(host.refusals.lines.count == (status == .fail ? 1 : 0))
  }

  @Test func invalidSettingsRejectAChangedSource() throws {
    add("VAULT_REDIRECTOR_NONSENSE=1")
    #expect(try ticks(with: first) && host.refusals.lines == [])
    try overwrite(with: second)
    #expect(try ticks(with: first) && host.refusals.lines.first?.contains("NONSENSE") == true)
  }

  @Test func aFailedInstallationIsARejection() throws {
    try overwrite(with: second)
    host.fault = (.fullDisk, 1)
    #expect(try host.tick() == .osError && isInstalled(first))
    #expect(host.refusals.lines.first?.contains("cannot write") == true)
    #expect(try statuses() == [.fail])
    host.fault = nil
    #expect(try ticks(with: second) && host.refusals.lines == [])
  }

  @Test func commandsSucceedIfTheyCannotPublish() throws {
    try overwrite(with: pair(with: .lostName))
    #expect(try ticks(with: first))
    host.canPublish = false
    #expect(try host.renew(second) == .success && ticks(with: second) && setUp() == .success)
    #expect(host.refusals.lines.count == 1)
  }

  @Test func aRunningSetupIsNotAwaited() throws {
    try overwrite(with: second)
    host.isLocked = true
    #expect(try ticks(with: first) && host.output == [] && host.refusals.lines == [])
    #expect(try starts(with: first) && host.steps == 0)
    #expect(host.hasPrinted("a set-up or renewal is running"))
  }

  @Test(arguments: [true, false])
  func aKilledRenewalIsRolledBackFirst(hasSource: Bool) throws {
    if !hasSource { host[file: source.key] = nil }
    let slot = host.layout.slots[0]
    var step = 0
    repeat {
      step += 1
      host.fault = (.kill, step)
      try #require(try host.renew(second) != .success)
      host.fault = nil
      if try host[file: slot.key] == Scratch.read(second.key) { break }
      #expect(try starts(with: first))
    } while true
    #expect(try host[file: slot.chain] == Scratch.read(first.certificate))
    #expect(try starts(with: first) && Journal.Phase.present(on: host) == nil)
  }

  // MARK: The timer

  @Test func aTickAtRestIsSilentAndTakesNoLock() throws {
    #expect(try ticks(with: first) && host.output == [] && !host.hasAskedForLock)
    try overwrite(with: pair(with: .lostName))
    #expect(try ticks(with: first) && host.output == [] && host.refusals.lines.count == 1)
    #expect(try ticks(with: first) && host.output == [] && !host.hasAskedForLock)
  }

  @Test func aTickFindsASourceWhosePathIsQuoted() throws {
    let odd = Authority.Pair(certificate: Scratch.file(#"it's-"$a"\b.pem"#), key: source.key)
    try overwrite(odd, with: first)
    #expect(host.setUp("\(simplest) -c \(odd.certificate) -k \(odd.key)") == .success)
    try overwrite(odd, with: second)
    #expect(try ticks(with: second))
  }

  @Test func aTickHonoursADropIn() throws {
    host.systemd.serviceProperties["Environment"] = ["A=1 VAULT_REDIRECTOR_CERT_WATCH=off"]
    try overwrite(with: second)
    #expect(try ticks(with: first))
    host.unitWhoseQueryFails = SystemdUnit.service
    #expect(try host.tick() == .osError && isInstalled(first))
  }

  @Test func aTickStartsOpenSSLAsTheServiceDoes() throws {
    host.systemd.serviceProperties["Environment"] = ["OPENSSL_CONF=/etc/fips.cnf LD_PRELOAD=/a.so"]
    add("SSL_CERT_DIR=/etc/roots")
    #expect(try ticks(with: first))
    #expect(
      host.openSSLVariables == ["OPENSSL_CONF": "/etc/fips.cnf", "SSL_CERT_DIR": "/etc/roots"])
  }

  @Test func withoutTheWatchATickOnlyClearsRejections() throws {
    #expect(setUp("--cert-watch off") == .success)
    try Scratch.write(try Scratch.read(second.certificate), to: source.certificate)
    #expect(try ticks(with: first) && host.refusals.lines == [])
    #expect(try starts(with: first) && host.refusals.lines.count == 1)
    #expect(try ticks(with: first) && host.refusals.lines.count == 1)
    try overwrite(with: second)
    #expect(try ticks(with: first) && host.refusals.lines == [])
    #expect(try starts(with: second))
  }

  @Test func theDiagnosisWarnsOfAnInactiveTimerBesideARunningService() throws {
    host.systemd.isTimerActive = false
    #expect(try statuses() == [.warn, .ok])
    #expect(try diagnosis()[0].message.hasPrefix("vault-redirector-follow.timer is inactive"))
    host.systemd.stop(SystemdUnit.service)
    #expect(try statuses() == [.ok])
  }
}
