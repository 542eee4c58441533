import Configuration
import Glibc
import Sys
import TestSupport
import Testing

@testable import Operator

/// A rotation for a service that reads its files through rights of its own.
@Suite struct KeptAccessTests {
  private static let pairs = Result {
    let authority = try Authority("kept")
    return try (0..<2).map { _ in try authority.issue("localhost") }
  }

  /// Without root, a test can give files only to itself, so that only their modes tell them apart.
  private static let owner = geteuid() == 0 ? 4242 : geteuid()
  private static let group = geteuid() == 0 ? 4243 : getegid()
  private static let released = "\(geteuid()):\(getegid()) 640"

  let host = FakeHost()
  let first: Authority.Pair
  let second: Authority.Pair
  var chain: String { host.layout.slots[0].chain }
  var key: String { host.layout.slots[0].key }

  init() throws {
    first = try Self.pairs.get()[0]
    second = try Self.pairs.get()[1]
    host.groupIDs["front"] = 900
    host.groupIDs["tls"] = 901
    host.groupIDs["alias"] = 101
    host.users["front"] = (900, [900])
    host.users["member"] = (910, [900, 101])
    host.users["primary"] = (911, [101])
    host.users["toor"] = (0, [0])
    setUnit("User=front")
    host[file: host.layout.environmentFile] = "OPTIONS=-c \(chain) -k \(key)"
    try place(first.certificate, at: chain, mode: 0o644)
    try place(first.key, at: key, mode: 0o400)
  }

  private func setUnit(_ settings: String) {
    host.systemd.serviceProperties = [:]
    for setting in settings.split(separator: ";") {
      let parts = setting.split(separator: "=").map(String.init)
      host.systemd.serviceProperties[parts[0]] = [parts[1]]
    }
  }

  private func place(_ source: String, at path: String, owner: UInt32 = Self.owner, mode: UInt32)
    throws
  {
    let access = FileContent.Access.exactly(owner: owner, group: Self.group, mode: mode)
    try host.perform(
      .create(path, FileContent(bytes: Array(Scratch.read(source).utf8), access: access)))
  }

  private func access(_ path: String) throws -> String {
    let file = try FileContents(path: path, bytesMax: 1 << 20, followsLink: false)
    return "\(file.owner):\(file.group) \(String(file.mode, radix: 8))"
  }

  private func kept(_ mode: String) -> String { "\(Self.owner):\(Self.group) \(mode)" }

  /// The files of which the last command has warned.
  private var warnedFiles: [String] {
    let warnings = host.output.filter { $0.contains("SupplementaryGroups=ssl-cert") }
    return warnings.map { String($0.split(separator: " ")[1]) }
  }

  @Test(arguments: [
    "User=front", "User=900", "User=front;Group=front", "User=primary;Group=front", "User=unknown",
    "User=vault-redirector;Group=vault-redirector;DynamicUser=yes;SupplementaryGroups=tls",
  ])
  func aServiceWithoutTheGroupKeepsItsAccess(unit: String) throws {
    setUnit(unit)
    #expect(try host.renew(second) == .success)
    #expect(try host[file: key] == Scratch.read(second.key))
    #expect(try host[file: key + "~"] == Scratch.read(first.key))
    #expect(try [chain, chain + "~"].map(access) == [kept("644"), kept("644")])
    #expect(try [key, key + "~"].map(access) == [kept("400"), kept("400")])
    #expect(warnedFiles == [])
  }

  @Test(arguments: [
    "", "User=root", "User=0", "User=toor", "User=member", "User=910", "User=member;Group=tls",
    "User=primary", "User=front;Group=ssl-cert", "User=front;Group=101", "User=unknown;Group=101",
    "User=front;SupplementaryGroups=tls ssl-cert", "User=front;SupplementaryGroups=101",
    "User=front;SupplementaryGroups=alias", "User=front;LoadState=not-found",
  ])
  func anyOtherServiceGetsTheKeyGroup(unit: String) throws {
    setUnit(unit)
    // The first renewal has the live pair, and only repairs.
    for pair in [first, second] {
      #expect(try host.renew(pair) == .success)
      #expect(try [chain, key].map(access) == [Self.released, Self.released])
      #expect(warnedFiles == [])
    }
    #expect(try [chain + "~", key + "~"].map(access) == [Self.released, Self.released])
  }

  @Test func aRepeatedCommandChangesNothing() throws {
    try host.renew(second)
    #expect(try host.renew(second) == .success)
    #expect(host.steps == 0 && host.hasPrinted("already installed"))
  }

  @Test func aCombinedFileKeepsItsAccess() throws {
    host[file: host.layout.environmentFile] = "OPTIONS=-c \(key)"
    try place(Scratch.join(first.certificate, first.key), at: key, mode: 0o440)
    #expect(try host.renew(second) == .success)
    #expect(try [key, key + "~"].map(access) == [kept("440"), kept("440")])
  }

  @Test func aFileThatDoesNotExistYetGetsTheKeyGroup() throws {
    host[file: key] = nil
    #expect(try host.renew(second) == .success)
    #expect(try [chain, key].map(access) == [kept("644"), Self.released])
    #expect(warnedFiles == [])
  }

  private func useKeyAsCredential() {
    host[file: "\(host.layout.unitDirectory)/\(SystemdUnit.service).d/key.conf"] =
      "[Service]\nLoadCredential=key:\(key)"
    host[file: host.layout.environmentFile] = "OPTIONS=-c \(chain) -k cred:key"
  }

  @Test func onlyTheCredentialOfAPairGetsTheKeyGroup() throws {
    useKeyAsCredential()
    #expect(try host.renew(second) == .success)
    #expect(try [chain, key].map(access) == [kept("644"), Self.released])
    #expect(warnedFiles == [])
  }

  @Test func setUpGivesItsCopiesToTheKeyGroup() throws {
    host[file: host.layout.environmentFile] = nil
    #expect(host.setUp("\(simplest) --force -c \(second.certificate) -k \(second.key)") == .success)
    #expect(try host[file: key] == Scratch.read(second.key))
    #expect(try [chain, key].map(access) == [Self.released, Self.released])
  }

  // MARK: No key gets a new reader

  @Test(arguments: [false, true])
  func aPublicChainThatGetsAKeyIsProtectedLikeTheKey(isKeyCredential: Bool) throws {
    if isKeyCredential { useKeyAsCredential() }
    let both = try Scratch.join(second.certificate, second.key)
    #expect(try host.renew(.init(certificate: both, key: both)) == .success)
    #expect(try access(chain) == (isKeyCredential ? Self.released : kept("400")))
    #expect(try access(chain + "~") == kept("644"))
    #expect(warnedFiles == (isKeyCredential ? [chain] : []))
  }

  @Test func aLinkDoesNotKeepItsTargetsAccess() throws {
    let target = "\(host.layout.directory)/closed/key.pem"
    try place(first.key, at: target, mode: 0o644)
    try Subprocess.run("ln", "-sf", target, key)
    #expect(try host.renew(first) == .success)
    #expect(host.steps == 0)

    #expect(try host.renew(second) == .success)
    #expect(
      try [chain, key, key + "~"].map(access) == [kept("644"), Self.released, Self.released])
    #expect(warnedFiles == [key])
  }

  @Test(.enabled(if: ACL.isSupported)) func aFileWithAnACLDoesNotKeepItsMode() throws {
    try ACL.set("access", of: key)
    #expect(try host.renew(second) == .success)
    #expect(
      try [chain, key, key + "~"].map(access) == [kept("644"), Self.released, Self.released])
    #expect(warnedFiles == [key])
  }

  @Test(.enabled(if: ACL.isSupported)) func aKeptFileInheritsNoACL() throws {
    try place(first.key, at: key, mode: 0o440)
    try ACL.set("default", of: host.layout.directory)
    #expect(try host.renew(second) == .success)
    #expect([key, key + "~"].map { Disk.plainFile(at: $0)?.mode } == [0o440, 0o440])
  }

  @Test(.enabled(if: geteuid() == 0)) func noBackupPassesForAJournal() throws {
    try place(first.key, at: key, owner: 0, mode: 0o600)
    #expect(try host.renew(second) == .success)
    #expect(
      try [key, key + "~"].map { try Disk.readCheckingOwner($0)?.isTrusted } == [false, false])
    #expect(warnedFiles == [key])
  }

  @Test func aCallerWithoutRootIsWarned() throws {
    host.isRoot = false
    #expect(try host.renew(second) == .success)
    #expect(try [chain, key].map(access) == [Self.released, Self.released])
    #expect(warnedFiles == [key, chain])
  }
}

/// An ACL that lets the user 4244 read. Python sets it, because setfacl may not be installed.
private enum ACL {
  static let isSupported = (try? set("access", of: Scratch.write("", "acl"))) != nil

  /// - Parameter kind: `access` or `default`.
  static func set(_ kind: String, of path: String) throws {
    // The version, and then a tag, permissions and an ID for: owner, user, group, mask, others.
    let script = """
      import os, struct, sys
      entries = [(1, 6, -1), (2, 4, 4244), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
      value = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *each) for each in entries)
      os.setxattr(sys.argv[2], "system.posix_acl_" + sys.argv[1], value)
      """
    try Subprocess.run("python3", "-c", script, kind, path)
  }
}

@Suite struct UserDatabaseTests {
  /// One test, because the C library's results are in static storage.
  @Test func namesAndNumbersAreLookedUp() {
    #expect(["root", "4242", "no such"].map(UserDatabase.userID) == [0, 4242, nil])
    #expect(["root", "4242", "no such"].map(UserDatabase.groupID) == [0, 4242, nil])
    #expect(UserDatabase.groups(ofUser: "root", primaryGroup: nil).contains(0))
    #expect(UserDatabase.groups(ofUser: "0", primaryGroup: 4242).contains(4242))
    #expect(UserDatabase.groups(ofUser: "no such", primaryGroup: nil) == [])
  }
}
