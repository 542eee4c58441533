import Configuration
import Glibc
import TestSupport
import Testing

@testable import Operator

/// Root's commands beside a user who may write the service's directory. `LinkGuardTests` has the
/// links.
@Suite struct RenewalUserTests {
  let host = FakeHost()

  /// Writes a file, and adds it to the record by this path.
  private func plant(_ name: String, recordedAs recorded: String? = nil) -> String {
    let units = host.layout.unitDirectory
    host[file: "\(units)/\(name)"] = "text"
    let line = "\(Array("text".utf8).checksum)  \(units)/\(recorded ?? name)\n"
    host[file: Checksums.Record.setup.path(in: host.layout)]? += line
    return "\(units)/\(name)"
  }

  @Test(
    arguments: [
      ("sshd.service", nil), ("ssh.socket", nil), ("../elsewhere", nil),
      ("vault-redirector.service.d/own.conf", nil), ("vault.service.d/own.conf", nil),
      ("../vault.service.d/pause-redirectors.conf", nil),
      ("below/vault.service.d/pause-redirectors.conf", nil),
      ("ssh.socket.d/pause-redirectors.conf", nil),
      ("sshd.service", "sshd.service\0.service.d/pause-redirectors.conf"),
    ] as [(String, String?)])
  func aLineForAFileThatSetupCannotWriteIsIgnored(name: String, recorded: String?) {
    host.setUp(simplest)
    let path = plant(name, recordedAs: recorded)
    #expect(host.setUp("\(simplest) --force") == .success)
    #expect(host[file: path] == "text")
    #expect(host.steps == 0)
  }

  @Test(arguments: [
    "vault-redirector.service.d/consul.conf",
    "snap.vault.vaultd.service.d/pause-redirectors.conf",
    #"bao@a\x2db.service.d/pause-redirectors.conf"#,
  ])
  func setupStillRemovesItsOwnFiles(name: String) {
    host.setUp(simplest)
    let path = plant(name)
    #expect(host.setUp(simplest) == .success)
    #expect(host[file: path] == nil)
  }

  /// A closed directory may be all that protects the target.
  @Test func aBackupOfALinksTargetIsOnlyForRoot() throws {
    let path = "\(host.layout.directory)/ca.pem"
    let target = "\(host.layout.directory)/closed/key.pem"
    try host.perform(.create(target, FileContent(bytes: [1], access: .everyone)))
    try Subprocess.run("ln", "-s", target, path)
    let access = FileContent.Access.exactly(Permissions(owner: 0, group: 0, mode: 0o640))
    #expect(
      try FileChange.backups(of: path, on: host).map(\.content)
        == [FileContent(bytes: [1], access: access)])
  }

  /// Otherwise the user's bytes would become a private file of root's, which passes as a journal.
  @Test func aBackupHasTheAccessOfTheFileThatWasRead() throws {
    let path = "\(host.layout.directory)/ca.pem"
    host[file: path] = "the user's"
    let changes = try FileChange.backups(of: path, on: host)
    try host.perform(.create(path, FileContent(bytes: [], access: .root)))
    try Transaction(on: host).run(changes)
    let backup = try #require(try Disk.readCheckingOwner(path + "~"))
    #expect(backup.bytes == Array("the user's".utf8))
    #expect(!backup.isTrusted)
  }
}
