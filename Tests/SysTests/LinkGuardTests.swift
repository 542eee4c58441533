import Glibc
import TestSupport
import Testing

@testable import Sys

/// A directory `shared` that a group may write, and files beside it. Each `unsafe` passes strings
/// that the call only reads.
@Suite(
  .enabled(
    if: try Rights.maySwitchUser && Rights.mayChown,
    "platform lacks the right to act as another user"))
final class LinkGuardTests {
  private static let group: gid_t = 4711

  /// Unlike `Scratch`, every user can enter it.
  private let root = "/tmp/link-guard.\(UInt64.random(in: 0 ... .max))"
  private var shared: String { "\(root)/shared" }

  init() throws {
    makeDirectory("", mode: 0o755)
    makeDirectory("shared", mode: 0o775)
    makeDirectory("shared/below", mode: 0o755)
    makeDirectory("private", mode: 0o700)
    try makeFile("secret", mode: 0o600)
    try makeFile("for-roots-group", mode: 0o640, group: 0)
    try makeFile("for-the-service", mode: 0o640)
    try makeFile("private/readable", mode: 0o644)
    try makeFile("shared/below/own", mode: 0o600)
  }

  deinit { _ = try? Subprocess.run("rm", "-rf", root) }

  private func makeDirectory(_ name: String, mode: mode_t) {
    unsafe mkdir("\(root)/\(name)", mode)
    unsafe chmod("\(root)/\(name)", mode)
  }

  private func makeFile(_ name: String, mode: mode_t, group: gid_t = group) throws {
    try Scratch.write(name, to: "\(root)/\(name)")
    unsafe chown("\(root)/\(name)", 0, group)
    unsafe chmod("\(root)/\(name)", mode)
  }

  private func link(_ name: String, to target: String) { unsafe symlink(target, "\(root)/\(name)") }

  /// The file's text, which is its name.
  private func read(_ name: String, isForChange: Bool = false)
    -> Result<String, FileContents.Failure>
  {
    let linkGuard = LinkGuard(directory: shared, groupName: "keys", groupID: Self.group)
    return Result { () throws(FileContents.Failure) in
      let file = try linkGuard.open("\(root)/\(name)", flags: O_RDONLY, isForChange: isForChange)
      var buffer = [CChar](repeating: 0, count: 64)
      // read(2) leaves the array's last byte.
      _ = unsafe Glibc.read(file.rawValue, &buffer, buffer.count - 1)
      return String(untilNUL: buffer)
    }
  }

  private func refusal(
    of name: String, below directory: String = "shared",
    _ cause: UntrustedLink.Cause = .deniedToGroup("keys")
  ) -> Result<String, FileContents.Failure> {
    let link = UntrustedLink(
      path: "\(root)/\(name)", sharedDirectory: "\(root)/\(directory)", cause: cause)
    return .failure(.untrustedLink(link))
  }

  @Test(arguments: ["secret", "for-roots-group", "private/readable"])
  func aLinkToWhatTheGroupCannotReadIsRefused(target: String) {
    link("shared/key", to: "\(root)/\(target)")
    #expect(read("shared/key") == refusal(of: "shared/key"))
    // Root has kept its own rights.
    #expect(read(target) == .success(target))
  }

  @Test func aLinkToWhatTheGroupCanReadIsFollowed() {
    link("shared/key", to: "../for-the-service")
    #expect(read("shared/key") == .success("for-the-service"))
  }

  /// Or the caller would take the target's permissions for those of the link's path.
  @Test func rootsOwnLinkIntoTheDirectoryIsStillALink() {
    link("key", to: "shared/below/own")
    let linkGuard = LinkGuard(directory: shared, groupName: "keys", groupID: Self.group)
    let path = "\(root)/key"
    #expect(throws: FileContents.Failure.unreadable(ELOOP)) {
      _ = try linkGuard.open(path, flags: O_RDONLY | O_NOFOLLOW, isForChange: false)
    }
  }

  @Test func withoutALinkRootReadsAnyFile() {
    #expect(read("shared/below/own") == .success("shared/below/own"))
    #expect(read("shared/missing") == .failure(.unreadable(ENOENT)))
  }

  @Test func aLinkedDirectoryCounts() {
    link("shared/directory", to: "../private")
    #expect(read("shared/directory/readable") == refusal(of: "shared/directory"))
    link("shared/open", to: root)
    #expect(read("shared/open", isForChange: true) == refusal(of: "shared/open", .forChange))
  }

  @Test(arguments: [("key", ELOOP), ("../for-the-service/key", ENOTDIR)])
  func anotherErrorIsNotBlamedOnTheGroup(target: String, code: Int32) {
    link("shared/key", to: target)
    #expect(read("shared/key") == refusal(of: "shared/key", .failedAsGroup("keys", errno: code)))
  }

  @Test func theSharedDirectoryIsNamedAndNotTheLinksOwn() {
    link("shared/below/key", to: "../../secret")
    let failure = #expect(throws: FileContents.Failure.self) { try read("shared/below/key").get() }
    #expect(failure?.description.hasSuffix("let only root write \(shared)") == true)
  }

  @Test(arguments: ["alias/key", "file", "private/.././/shared/key"])
  func everyWayIntoTheDirectoryCounts(path: String) {
    link("shared/key", to: "../secret")
    link("alias", to: "shared")
    link("file", to: "\(shared)/key")
    #expect(read(path) == refusal(of: "shared/key"))
  }

  @Test func theProcesssOwnDescriptorsAreOutOfReach() {
    let file = FileDescriptor(owning: unsafe open("\(root)/private/readable", O_RDONLY))
    link("shared/key", to: "/proc/self/fd/\(file.rawValue)")
    // The kernel's error for the link in /proc depends on its version.
    let failure = #expect(throws: FileContents.Failure.self) { try read("shared/key").get() }
    #expect(failure?.description.hasPrefix("\(shared)/key is a symbolic link") == true)
    _ = consume file
  }

  @Test(
    arguments: [(0, 0o755, true), (1000, 0o755, false), (0, 0o757, false)]
      as [(uid_t, mode_t, Bool)])
  func onlyADirectoryThatOthersMayWriteIsGuarded(owner: uid_t, mode: mode_t, follows: Bool) {
    link("shared/key", to: "../secret")
    unsafe chown(shared, owner, 0)
    unsafe chmod(shared, mode)
    #expect(read("shared/key") == (follows ? .success("secret") : refusal(of: "shared/key")))
  }

  @Test func aSharedSubdirectoryIsGuardedToo() {
    unsafe chmod(shared, 0o755)
    unsafe chown("\(shared)/below", 1000, 0)
    link("shared/below/key", to: "../../secret")
    #expect(read("shared/below/key") == refusal(of: "shared/below/key", below: "shared/below"))
  }
}
