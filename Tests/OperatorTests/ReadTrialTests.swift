import Configuration
import Glibc
import TestSupport
import Testing

@testable import Operator

/// A rotation lets a copy of the unit open the files, if the service lacks the key's group.
@Suite struct ReadTrialTests {
  private static let running = "User=front;ActiveState=active"
  private static let steps =
    "run `systemctl daemon-reload`, repeat this command, and only then run "
    + "`systemctl restart vault-redirector`"

  let site: OwnUnitSite
  var host: FakeHost { site.host }

  init() throws {
    site = try OwnUnitSite()
    site.setUnit(Self.running)
  }

  private var isInstalled: Bool {
    get throws { try host[file: site.key] == Scratch.read(site.second.key) }
  }

  private var isWarnedOfDenial: Bool {
    host.warnings.contains { $0.contains("cannot read \(site.key),") }
  }

  private func linkKey() throws {
    let target = "\(site.directory)/certbot/privkey.pem"
    try site.place(site.first.key, at: target, mode: 0o440)
    try Subprocess.run("ln", "-sf", target, site.key)
  }

  @Test func theStagedFilesAreTried() throws {
    #expect(try host.renew(site.second) == .success)
    let staged = [
      site.chain + ".new~": try Scratch.read(site.second.certificate),
      site.key + ".new~": try Scratch.read(site.second.key),
    ]
    #expect(host.triedFiles == staged)
    #expect(host.warnings == [])
  }

  @Test func aCopyThatCanReadEndsEveryWarning() throws {
    try linkKey()
    #expect(try host.renew(site.second) == .success)
    #expect(host.warnings == [])
  }

  @Test(arguments: [FakeHost.RenewalMode.byHand, .hook])
  func aDenialChangesNothing(mode: FakeHost.RenewalMode) throws {
    try linkKey()
    host.openErrors = [site.key: EACCES]
    let before = host.files
    #expect(try host.renew(site.second, as: mode) == .configuration)
    #expect(host.files == before && host.isLink(site.key) && host.operations == [])
    let message = try #require(host.output.last)
    for part in ["cannot read \(site.key),", "SupplementaryGroups=ssl-cert", Self.steps] {
      #expect(message.contains(part))
    }
  }

  @Test func aDenialOutranksAnotherFailure() throws {
    host.openErrors = [site.key: ENOENT, site.chain: EACCES]
    #expect(try host.renew(site.second) == .configuration)
  }

  @Test func aPairThatIsInstalledIsTriedInPlace() throws {
    host.openErrors = [site.key: EACCES]
    #expect(try host.renew(site.first) == .configuration)
    #expect(Set(host.triedFiles.keys) == [site.chain, site.key])
    #expect(host.steps == 0)
  }

  @Test func aCredentialIsNotTried() throws {
    site.useKeyAsCredential()
    #expect(try host.renew(site.second) == .success)
    #expect(Array(host.triedFiles.keys) == [site.chain + ".new~"])
  }

  @Test(arguments: ["User=root", "User=member", "User=front;SupplementaryGroups=ssl-cert"])
  func aServiceWithTheGroupGetsNoTrialAndNoWarning(unit: String) throws {
    site.setUnit("\(unit);ActiveState=active;NeedDaemonReload=yes")
    #expect(try host.renew(site.second) == .success)
    #expect(host.triedFiles == [:] && host.warnings == [])
  }

  @Test(arguments: ["stopped", "starting", "no chain", "no key", "assumed", "forced"])
  func aDenialIsOnlyAWarning(reason: String) throws {
    switch reason {
    case "stopped": site.setUnit("User=front")
    case "starting": site.setUnit("User=front;ActiveState=activating")
    case "no chain": host[file: site.chain] = nil
    case "no key": host[file: site.key] = nil
    case "assumed":
      site.setOptions("")
      host.hasWrapper = true
    default: break
    }
    host.openErrors = [site.key: EACCES]
    #expect(try host.renew(site.second, as: reason == "forced" ? .forced : .byHand) == .success)
    #expect(try isInstalled)
    #expect(isWarnedOfDenial)
  }

  @Test(arguments: [nil, ENOENT])
  func anotherFailureInstallsWithTheWarningsOfNoTrial(code: Int32?) throws {
    try linkKey()
    host.openErrors = code.map { [site.key: $0] }
    #expect(try host.renew(site.second, as: .hook) == .success)
    #expect(try isInstalled)
    #expect(host.warnings.count == 2)
    #expect(host.hasPrinted("warning: cannot try the files as the service"))
    #expect(host.hasPrinted("because it was a symbolic link"))
    #expect(host.hasPrinted(Self.steps))
  }

  @Test func aUnitThatHasChangedOnDiskNeedsAReloadARepetitionAndARestart() throws {
    site.setUnit("\(Self.running);NeedDaemonReload=yes")
    #expect(try host.renew(site.second) == .success)
    #expect(host.warnings.count == 1)
    #expect(host.hasPrinted(Self.steps))
  }

  @Test func theCopyReportsTheKernelsResultForEachFile() {
    #expect(ReadTrial.open([site.chain, site.chain + ".missing"]) == [0, ENOENT])
  }
}
