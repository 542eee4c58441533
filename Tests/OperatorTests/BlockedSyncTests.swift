import Configuration
import Handover
import Sys
import TestSupport
import Testing

@testable import Operator

/// A journal that is left over, or a missing environment file, keeps every source from being installed.
@Suite struct BlockedSyncTests: SiteWithSource {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let first: Authority.Pair
  let second: Authority.Pair
  private var journal: String { "\(host.layout.directory)/transaction.applying" }

  init() throws {
    let authority = try Authority("root")
    first = try authority.issue("localhost", from: Self.date(-1))
    second = try authority.issue("localhost")
    try overwrite(with: first)
    #expect(setUp("--cert-watch off") == .success)
  }

  /// The file with which each published line begins.
  private var refusedFiles: [String] { host.refusals.lines.map { String($0.prefix { $0 != " " }) } }

  /// An update and its rollback both fail, and then the operator gets the service to start.
  private func leaveJournal() {
    host.systemd.canStart = false
    #expect(host.setUp("--update --hold 5") == .osError && host.exists(journal))
    host.systemd.canStart = true
    #expect(host.restart())
  }

  @Test func aJournalFailsTheReloadUntilItIsRolledBack() throws {
    leaveJournal()
    try overwrite(with: second)
    #expect(!host.reload() && refusedFiles == [journal])
    #expect(
      try commands(in: host.refusals.lines.first) == [
        "systemctl start vault-redirector-recover.service"
      ])
    #expect(host.tick() == .success && host.output == [] && refusedFiles == [journal])
    #expect(host.recover() == .success && refusedFiles == [])
    #expect(try host.reload() && isInstalled(second))
  }

  @Test func aDamagedJournalFailsTheReloadUntilItIsRemoved() {
    host[file: journal] = "{"
    #expect(!host.reload() && refusedFiles == [journal] && host.hasPrinted("is damaged"))
    host[file: journal] = nil
    #expect(host.tick() == .success && refusedFiles == [])
  }

  @Test func aSetupDoesNotCountItsOwnJournal() {
    leaveJournal()
    #expect(refusedFiles == [journal])
    #expect(host.setUp("--update --hold 6") == .success && refusedFiles == [])
    #expect(host.operations.prefix { $0 != "rename \(journal)" }.contains("publish"))
  }

  @Test func aStagedJournalIsRemoved() throws {
    let service = ServiceTransition(target: ServiceState(of: []))
    let staged = "\(host.layout.directory)/transaction.staged"
    host[file: staged] = jsonLine(Journal(files: [], service: service))
    try overwrite(with: second)
    #expect(try host.reload() && isInstalled(second) && !host.exists(staged))
    #expect(host.systemctlCalls == [])
  }

  @Test func aMissingEnvironmentFileFailsTheReloadUntilSetupWritesIt() throws {
    let file = host.layout.environmentFile
    host[file: file] = nil
    #expect(!host.reload() && refusedFiles == [file])
    #expect(try host.renew(second) == .success && host.tick() == .success && refusedFiles == [file])
    #expect(setUp() == .success && host.reload())
  }

  @Test func aHostThatHasLeftSetupNeedsNoEnvironmentFile() throws {
    host[file: host.layout.environmentFile] = nil
    host[file: host.layout.socketsDropIn] = nil
    #expect(try host.reload() && host.failedChecks().isEmpty)
  }

  @Test(arguments: ["--hold 5", "--port 8443"])
  func aRollbackNeedNotStartAServiceThatHadNoProcess(change: String) {
    host.systemd.canStart = false
    #expect(!host.restart())
    let before = host.snapshot
    #expect(host.setUp("--update \(change)") == .osError)
    #expect(host.output.last == "unchanged: rolled back to the previous settings")
    #expect(host.warnings == ["warning: the start has failed"])
    #expect(host.files == before.files && host.systemd.units == before.systemd.units)
  }
}
