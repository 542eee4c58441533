import Configuration
import Glibc
import Sys
import TestSupport
import Testing

@testable import Operator

/// A rotation for a service that reads its files through rights of its own.
@Suite struct KeptAccessTests {
  private static let released = "\(geteuid()):\(getegid()) 640"

  let site: OwnUnitSite
  var host: FakeHost { site.host }
  var first: Authority.Pair { site.first }
  var second: Authority.Pair { site.second }
  var chain: String { site.chain }
  var key: String { site.key }

  /// No copy of the unit can run, so each file with new permissions gets a warning.
  init() throws {
    site = try OwnUnitSite()
    host.canRunUnits = false
  }

  private func access(_ path: String) throws -> String {
    let file = try #require(try Disk.file(at: path)?.permissions)
    let acl = file.acl == nil ? "" : "+"
    return "\(file.owner):\(file.group) \(String(file.mode, radix: 8))\(acl)"
  }

  private func kept(_ mode: String) -> String {
    "\(OwnUnitSite.owner):\(OwnUnitSite.group) \(mode)"
  }

  /// The files of which the last command has warned.
  private var warnedFiles: [String] { host.warnings.map { String($0.split(separator: " ")[1]) } }

  @Test(arguments: [
    "User=front", "User=900", "User=front;Group=front", "User=primary;Group=front", "User=unknown",
    "User=vault-redirector;Group=vault-redirector;DynamicUser=yes;SupplementaryGroups=tls",
    "User=member;Group=root", "User=operator",
  ])
  func aServiceWithoutTheGroupKeepsItsAccess(unit: String) throws {
    site.setUnit(unit)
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
    site.setUnit(unit)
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
    try site.place(Scratch.join(first.certificate, first.key), at: key, mode: 0o440)
    #expect(try host.renew(second) == .success)
    #expect(try [key, key + "~"].map(access) == [kept("440"), kept("440")])
  }

  @Test func aFileThatDoesNotExistYetGetsTheKeyGroup() throws {
    host[file: key] = nil
    #expect(try host.renew(second) == .success)
    #expect(try [chain, key].map(access) == [kept("644"), Self.released])
    #expect(warnedFiles == [key])
  }

  @Test func onlyTheCredentialOfAPairGetsTheKeyGroup() throws {
    site.useKeyAsCredential()
    #expect(try host.renew(second) == .success)
    #expect(try [chain, key].map(access) == [kept("644"), Self.released])
    #expect(warnedFiles == [])
  }

  @Test func setupGivesItsCopiesToTheKeyGroup() throws {
    host[file: host.layout.environmentFile] = nil
    #expect(host.setUp("\(simplest) --force -c \(second.certificate) -k \(second.key)") == .success)
    #expect(try host[file: key] == Scratch.read(second.key))
    #expect(try [chain, key].map(access) == [Self.released, Self.released])
  }

  // MARK: No key gets a new reader

  @Test(arguments: [false, true])
  func aPublicChainThatGetsAKeyIsProtectedLikeTheKey(isKeyCredential: Bool) throws {
    if isKeyCredential { site.useKeyAsCredential() }
    #expect(try host.renew(site.secondInOneFile) == .success)
    #expect(try access(chain) == (isKeyCredential ? Self.released : kept("400")))
    #expect(try access(chain + "~") == kept("644"))
    #expect(warnedFiles == [chain])
  }

  @Test func aLinkDoesNotKeepItsTargetsAccess() throws {
    let target = "\(host.layout.directory)/closed/key.pem"
    try site.place(first.key, at: target, mode: 0o644)
    try Subprocess.run("ln", "-sf", target, key)
    #expect(try host.renew(first) == .success)
    #expect(host.steps == 0)

    #expect(try host.renew(second) == .success)
    #expect(
      try [chain, key, key + "~"].map(access) == [kept("644"), Self.released, Self.released])
    #expect(warnedFiles == [key])
    #expect(host.output.count { $0.contains("no longer reach the service") } == 1)
  }

  @Test(.enabled(if: TestACL.isSupported)) func aFileKeepsItsACL() throws {
    try TestACL.set("access", of: key)
    let before = try Disk.file(at: key)?.permissions
    #expect(try host.renew(second) == .success)
    #expect(try [key, key + "~"].map(access) == [kept("640+"), kept("640+")])
    #expect(try [key, key + "~"].map { try Disk.file(at: $0)?.permissions } == [before, before])
    #expect(warnedFiles == [])
  }

  @Test(.enabled(if: TestACL.isSupported)) func aKeptFileInheritsNoACL() throws {
    try site.place(first.key, at: key, mode: 0o440)
    try TestACL.set("default", of: host.layout.directory)
    #expect(try host.renew(second) == .success)
    #expect(try [key, key + "~"].map(access) == [kept("440"), kept("440")])
  }

  @Test(.enabled(if: TestACL.isSupported), arguments: ["User=front", "User=member"])
  func onlyAnInstalledCopyInheritsADefaultACL(unit: String) throws {
    site.setUnit(unit)
    let target = "\(host.layout.directory)/closed/key.pem"
    try site.place(first.key, at: target, mode: 0o644)
    try Subprocess.run("ln", "-sf", target, key)
    try TestACL.set("default", of: host.layout.directory)
    #expect(try host.renew(second) == .success)
    #expect(try [key, key + "~"].map(access) == [Self.released + "+", Self.released])
    // The default ACL has `g::-`.
    #expect(try host.file(at: key)?.permissions?.acl?.owningGroupPermissions == 4)
  }

  @Test func aChainsFileThatBecomesTheKeysFileIsClosedToOthers() throws {
    site.setOptions("-c \(chain)")
    #expect(try host.renew(second) == .success)
    #expect(try [chain, chain + "~.~1~"].map(access) == [kept("640"), kept("644")])
    #expect(warnedFiles == [chain])
  }

  @Test func aPlaceholderForTheKeyIsClosedToOthers() throws {
    for path in [chain, key] { try site.place(nil, at: path, mode: 0o644) }
    #expect(try host.renew(second) == .success)
    #expect(try [chain, key].map(access) == [kept("644"), kept("640")])
    #expect(warnedFiles == [key])
  }

  /// The mode's bits for the group are the ACL's mask, which the group itself never had.
  @Test(.enabled(if: TestACL.isSupported), arguments: [(0, "600"), (4, "640")])
  func aPlaceholderForTheKeyLosesItsACL(groupPermissions: Int, mode: String) throws {
    try site.place(nil, at: key, mode: 0o600)
    try TestACL.set("access", of: key, groupPermissions: groupPermissions)
    #expect(try host.renew(second) == .success)
    #expect(try access(key) == kept(mode))
  }

  @Test(.enabled(if: Rights.mayChown, "platform lacks the right to give a file to another user"))
  func noFirstKeyPassesForAJournal() throws {
    try site.place(nil, at: key, owner: 0, mode: 0o604)
    #expect(try host.renew(second) == .success)
    #expect(try access(key) == Self.released)
  }

  @Test(arguments: [OwnUnitSite.owner] + (Rights.mayChown ? [0] : []))
  func aKeyFromAnotherDirectoryIsOnlyForItsOwnerInTheChainsFile(owner: UInt32) throws {
    let closedKey = "\(host.layout.directory)/private/key.pem"
    try site.place(first.key, at: closedKey, owner: owner, mode: 0o644)
    site.setOptions("-c \(chain) -k \(closedKey)")
    #expect(try host.renew(site.secondInOneFile) == .success)
    #expect(try access(chain) == (owner == 0 ? Self.released : kept("600")))
    #expect(try access(closedKey) == "\(owner):\(OwnUnitSite.group) 644")
    #expect(warnedFiles == [chain])
  }

  @Test func aStaleKeyInAPublicChainDoesNotKeepItPublic() throws {
    try site.place(Scratch.join(first.certificate, first.key), at: chain, mode: 0o644)
    #expect(try host.renew(site.secondInOneFile) == .success)
    #expect(try [chain, key].map(access) == [kept("400"), kept("400")])
  }

  @Test(.enabled(if: Rights.mayChown, "platform lacks the right to give a file to another user"))
  func noBackupPassesForAJournal() throws {
    try site.place(first.key, at: key, owner: 0, mode: 0o600)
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
private enum TestACL {
  static let isSupported = (try? set("access", of: Scratch.write("", "acl"))) != nil

  /// - Parameter kind: `access` or `default`.
  static func set(_ kind: String, of path: String, groupPermissions: Int = 0) throws {
    // The version, and then a tag, permissions and an ID for: owner, user, group, mask, others.
    let script = """
      import os, struct, sys
      entries = [(1, 6, -1), (2, 4, 4244), (4, \(groupPermissions), -1), (16, 4, -1), (32, 0, -1)]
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
    #expect(["0", "no such"].map(UserDatabase.homeDirectory) == ["/root", nil])
    #expect(UserDatabase.groups(ofUser: "no such", primaryGroup: nil) == [])
  }
}
