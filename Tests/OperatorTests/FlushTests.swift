import Configuration
import Glibc
import TestSupport
import Testing

@testable import Operator

/// What a power loss right after a successful command would need on the disk.
@Suite struct FlushTests {
  let host = FakeHost()
  let authority: Authority

  init() throws { authority = try Authority("flush") }

  private var commit: String { "rename \(Journal.Phase.staged.path(in: host.layout))" }
  private var syncfs: String { "syncfs \(host.layout.unitDirectory)" }
  private var beforeCommit: [String] { Array(host.operations.prefix { $0 != commit }) }

  private func install(_ source: String, at path: String) throws -> String {
    host[file: path] = try Scratch.read(source)
    return path
  }

  @Test func filesInPlaceAndTheirDirectoriesComeBeforeTheCommit() throws {
    let pair = try authority.issue("localhost")
    let chain = try install(pair.certificate, at: "\(host.layout.directory)/own.pem")
    let key = try install(pair.key, at: "\(host.layout.directory)/own.key")
    let ca = try install(authority.pair.certificate, at: "\(host.root)/pki/new/ca.pem")
    let link = "\(host.root)/ca.pem"
    // symlink(2) only reads the two strings.
    unsafe symlink(ca, link)
    #expect(host.setUp("\(simplest) -c \(chain) -k \(key) --vault-cacert \(link)") == .success)
    let directories = [
      host.layout.directory, "\(host.root)/pki/new", "\(host.root)/pki", host.root,
    ]
    for path in [chain, key, ca] + directories { #expect(beforeCommit.contains("fsync \(path)")) }
    #expect(host.operations.last == commit)
  }

  @Test func aDirectoryOfCAsIsFlushedFileByFile() throws {
    let directory = "\(host.root)/cas"
    let ca = try install(authority.pair.certificate, at: "\(directory)/ca.pem")
    host.readable = [directory]
    #expect(host.setUp(simplest, environment: ["VAULT_CAPATH": directory]) == .success)
    #expect(beforeCommit.contains("fsync \(ca)"))
  }

  @Test func aCopyThatSomeoneHasRenewedIsFlushed() throws {
    let line = "\(simplest) --vault-cacert \(authority.pair.certificate)"
    host.setUp(line)
    let copy = try install(
      Authority("next").pair.certificate, at: "\(host.layout.directory)/ca.pem")
    host.setUp("\(line) --hold 5")
    #expect(beforeCommit.contains("fsync \(copy)"))
  }

  @Test func theFileSystemIsFlushedOnlyAfterAUnitIsEnabledOrDisabled() throws {
    func linkOperations() -> [String] {
      beforeCommit.filter { ["systemctl enable", "systemctl disable", syncfs].contains($0) }
    }
    host.setUp("\(simplest) --passthrough-listen :8082")
    #expect(linkOperations() == ["systemctl enable", syncfs])
    host.setUp("\(simplest) --unset passthrough-listen")
    #expect(linkOperations() == ["systemctl disable", syncfs])
    #expect(host.setUp("\(simplest) --hold 5") == .success)
    #expect(host.operations.contains(commit) && !host.operations.contains(syncfs))
    #expect(try host.renew(authority.issue("localhost")) == .success)
    #expect(host.operations.contains(commit) && !host.operations.contains(syncfs))
  }

  @Test func aRollbackFlushesTheLinksThatItHasRestored() {
    #expect(host.setUp("\(simplest) --health-listen :80") == .osError)
    #expect(beforeCommit.contains("systemctl disable"))
    #expect(beforeCommit.last == syncfs)
  }

  @Test func aFailureIsOnlyAWarning() throws {
    let ca = try install(authority.pair.certificate, at: "\(host.root)/ca.pem")
    host.canFlush = false
    #expect(host.setUp("\(simplest) --vault-cacert \(ca)") == .success)
    #expect(host.hasPrinted("warning: this may not survive a power loss"))
    #expect(host.output.last?.hasPrefix("changed: the new settings") == true)
  }
}
