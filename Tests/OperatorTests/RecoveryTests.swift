import Configuration
import Glibc
import TestSupport
import Testing

@testable import Operator

/// A journal that an interrupted command has left, at the next boot and in the diagnosis.
@Suite struct RecoveryTests {
  let host = FakeHost()
  var journalPath: String { Journal.Phase.applying.path(in: host.layout) }

  /// Kills a change of the port when its files are in place.
  private func interruptChangeOfPort() {
    host.setUp(simplest)
    let files = host.files
    let systemd = host.systemd
    for step in 1... {
      host.files = files
      host.systemd = systemd
      host.fault = (.kill, step)
      host.setUp("\(simplest) --port 8443 --passthrough-listen :8082")
      host.fault = nil
      if host.hasPrinted("trying the new settings") { return }
    }
  }

  @Test func aBootRollsBackBeforeTheUnitsStart() {
    interruptChangeOfPort()
    host.powerCycle()
    #expect(host.systemd.process?.ports == [8080])
    #expect(host.systemd.units[SystemdUnit.passthroughSocket] == nil)
    #expect(!host.exists(journalPath))
  }

  @Test func theRecoveryUnitAlsoRollsARunningHostBack() throws {
    interruptChangeOfPort()
    _ = try Transaction(withoutWaitingOn: host)
    host.changeSystemd { $0.runQueuedJobs(host) }
    #expect(host.systemd.process?.ports == [8080])
    #expect(host.systemd.units[SystemdUnit.socket]?.isDead == false)
  }

  @Test func aRunningCommandKeepsItsJournal() throws {
    interruptChangeOfPort()
    let files = host.files
    host.isLocked = true
    #expect(try Transaction(withoutWaitingOn: host) == nil)
    #expect(host.files == files)
  }

  @Test(arguments: [true, false]) func theDiagnosisNamesAJournalWithoutACommand(isLocked: Bool)
    throws
  {
    host.setUp(simplest)
    host[file: journalPath] = "{}"
    host.isLocked = isLocked
    let exitCode = try ServiceDiagnosis(host: host).run(asJSON: false)
    #expect(exitCode == (isLocked ? .success : .unavailable))
    #expect(host.hasPrinted(journalPath) == !isLocked)
  }

  @Test func aDamagedJournalDoesNotKeepTheServiceFromStarting() {
    host.setUp(simplest)
    host[file: journalPath] = #"{"files":["#
    host.powerCycle()
    #expect(host.systemd.process != nil)
    #expect(host.hasPrinted("is damaged"))
  }

  @Test(arguments: [
    ("vault-redirector/key.pem", false, true), ("vault-redirector/key.pem", true, false),
    ("default", false, false), ("vault-redirector/../default", false, false),
    ("vault-redirector/below/key.pem", false, false),
  ])
  func anotherUsersJournalIsConfinedToTheDirectory(name: String, hasUnits: Bool, isUsed: Bool) {
    let path = "\(host.root)/\(name)"
    host[file: path] = "new"
    let units =
      #","service":{"enabled":[],"reopensSockets":false,"replacesUnit":false,"started":[]}"#
    host[file: journalPath] = """
      {"files":[{"new":"\(Array("new".utf8).checksum)","path":"\(path)"}]\(hasUnits ? units : ""),"version":1}
      """
    host.foreignFiles = [journalPath]
    host.powerCycle()
    #expect(host[file: path] == (isUsed ? nil : "new"))
    #expect(host.hasPrinted("is not root's") == !isUsed)
    #expect(host.systemctlCalls.isEmpty)
  }

  /// Root's backup of a file that another user has written can be renamed to the journal.
  @Test func onlyAPrivateFileThatIsNoLinkIsTrusted() throws {
    let disk = Disk(group: getegid(), isDurable: false)
    let path = Scratch.file("journal")
    try disk.perform(.create(path, FileContent(bytes: [], access: .service)))
    #expect(try Disk.readCheckingOwner(path)?.isTrusted == false)
    try disk.perform(.create(path, FileContent(bytes: [], access: .root)))
    #expect(try Disk.readCheckingOwner(path)?.isTrusted == true)
    // symlink(2) only reads the two strings.
    unsafe symlink(path, path + ".link")
    #expect(throws: CommandError.self) { try Disk.readCheckingOwner(path + ".link") }
  }
}
