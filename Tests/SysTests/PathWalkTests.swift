import Glibc
import TestSupport
import Testing

@testable import Sys

@Suite struct PathWalkTests {
  enum Step {
    case directory(owner: UInt32, mode: UInt32)
    case link
  }

  private static let roots = Step.directory(owner: 0, mode: 0o755)
  private static let users = Step.directory(owner: 1000, mode: 0o755)

  @Test(
    arguments: [
      ([roots, .link, roots], 1000, nil),
      ([roots, users], 0, nil),
      ([roots, .directory(owner: 0, mode: 0o775)], 0, nil),
      // Only root can have made this link.
      ([roots, .link, users], 0, nil),
      ([roots, users, .link, users], 1000, nil),
      ([roots, users, .link, roots], 0, .linkToForeignFile(link: "2", user: 1000)),
      ([users, roots, .link], 0, .linkToForeignFile(link: "2", user: 1000)),
      ([users, .link, .directory(owner: 1001, mode: 0o700)], 1000, .linkOfSeveralUsers(link: "1")),
      ([.directory(owner: 1000, mode: 0o770), .link], 1000, .linkOfSeveralUsers(link: "1")),
      ([roots, .directory(owner: 0, mode: 0o1777), roots], 0, .everyoneMayWrite(directory: "1")),
    ] as [([Step], UInt32, PathWriters.Rejection?)])
  func whoMayWriteOnThePathDecides(steps: [Step], owner: UInt32, rejection: PathWriters.Rejection?)
  {
    var writers = PathWriters()
    for (index, step) in steps.enumerated() {
      switch step {
      case .directory(let owner, let mode):
        writers.enter(directory: "\(index)", owner: owner, mode: mode)
      case .link: writers.follow(link: "\(index)")
      }
    }
    #expect(writers.rejection(ofFileOwnedBy: owner) == rejection)
  }

  /// A directory is `NAME:OWNER:MODE`, and the file comes last. Group 0 has all directories.
  @Test(arguments: [
    ("etc:0:755 file:0:644", true), ("etc:0:755 file:0:666", false),
    ("etc:0:755 file:0:664", false), ("etc:0:755 file:1000:600", false),
    ("home:0:755 user:1000:700 file:0:600", false),
    ("root:0:700 site:1000:777 file:1000:666", true), ("root:0:550 file:1000:666", true),
    ("root:0:770 file:0:600", false), ("srv:0:775 closed:0:700 file:0:600", false),
    ("root:0:700 site:1000:755 ..:0:700 file:1000:666", true),
    ("root:0:700 ..:0:755 file:1000:644", false), ("root:0:700 /:0:755 file:1000:644", false),
  ])
  func rootAloneDecidesBelowItsClosedDirectory(path: String, isRootsAlone: Bool) throws {
    #expect(try (writers(of: path) == FileWriters()) == isRootsAlone)
  }

  @Test(arguments: [
    ("opt:0:755 vault:998:755 tls:998:700 file:998:600", true),
    ("tls:998:700 file:0:644", true), ("tls:998:700 file:1000:644", false),
    ("tls:998:700 file:998:664", false), ("tls:998:770 file:998:600", false),
    ("home:1000:755 tls:998:700 file:998:600", false),
  ])
  func everyOwnerOnThePathCounts(path: String, isTrusted: Bool) throws {
    #expect(try writers(of: path)?.areAll { $0 == 998 } == isTrusted)
  }

  private func writers(of path: String) throws -> FileWriters? {
    var rootsPath = RootsPath()
    for entry in ("/:0:755 " + path).split(separator: " ") {
      let fields = entry.split(separator: ":")
      let owner = try #require(UInt32(fields[1]))
      let mode = try #require(UInt32(fields[2], radix: 8))
      if fields[0] == "file" {
        return rootsPath.writers(ofFileOwnedBy: owner, mode: mode)
      } else {
        rootsPath.enter(String(fields[0]), owner: owner, mode: mode, isClosed: mode & 0o001 == 0)
      }
    }
    return nil
  }

  @Test func aFileThatOthersMayReplaceComesWithItsRejection() throws {
    let directory = Scratch.file("public")
    // Both calls only read the string.
    #expect(unsafe mkdir(directory, 0o777) == 0 && chmod(directory, 0o777) == 0)
    try Scratch.write("text", to: directory + "/file")
    let file = try PathWalk.read(directory + "/file", bytesMax: 10)
    #expect(
      file.contents.text == "text" && file.rejection != nil && !file.writers.areAll { _ in true })
  }

  @Test func aPathThroughProcIsNotFollowed() {
    #expect(throws: PathWalk.Failure.fileSystem("/proc")) {
      try PathWalk.read("/proc/self/fd/0", bytesMax: 10)
    }
  }

  @Test func aMountsTypeFollowsItsOptionalFields() {
    let table = """
      21 1 8:1 / / rw - ext4 /dev/sda1 rw
      40 21 0:35 / /mnt/a\\040-\\040b rw shared:7 master:2 - fuse.sshfs host:/ rw,user_id=0
      """
    #expect(MountTable.types(in: table) == ["21": "ext4", "40": "fuse.sshfs"])
  }

  @Test func whatIsNoRegularFileIsNotOpened() throws {
    let loop = Scratch.file("loop")
    let fifo = Scratch.file("fifo")
    // Both calls only read the strings.
    #expect(unsafe symlink(loop, loop) == 0 && mkfifo(fifo, 0o600) == 0)
    let failures: [String: FileContents.Failure] = [
      loop: .unreadable(ELOOP), fifo: .notRegular(kind: "a FIFO"),
      "/dev/null": .notRegular(kind: "a device"), "/": .notRegular(kind: "a directory"),
      Scratch.file("missing"): .unreadable(ENOENT),
    ]
    for (path, failure) in failures {
      #expect(throws: PathWalk.Failure.file(failure)) { try PathWalk.read(path, bytesMax: 10) }
    }
  }
}
