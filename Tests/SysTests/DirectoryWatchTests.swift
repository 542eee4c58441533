import Glibc
import Sys
import Testing

@Suite struct DirectoryWatchTests {
  /// A new directory, which is removed with this object. Each system call reads its null-terminated
  /// strings during the call only.
  private final class Scratch {
    let path: String

    init() throws {
      var template = Array("/tmp/systests.XXXXXX".utf8CString)
      // mkdtemp(3) replaces the last six characters of the array.
      guard unsafe mkdtemp(&template) != nil else { throw SystemError("mkdtemp", code: errno) }
      path = String(decoding: template.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    private var made: [String] = []

    deinit {
      while let last = made.popLast() { unsafe remove(last) }
      unsafe remove(path)
    }

    func directory(_ name: String) {
      unsafe mkdir("\(path)/\(name)", 0o700)
      made.append("\(path)/\(name)")
    }

    func link(_ name: String, to target: String) {
      unsafe symlink(target, "\(path)/\(name)")
      made.append("\(path)/\(name)")
    }
  }

  private let scratch: Scratch

  init() throws { scratch = try Scratch() }

  @Test func `a file without links changes in its own directory`() {
    #expect(directories(of: "\(scratch.path)/key.pem") == [scratch.path])
    #expect(directories(of: "key.pem") == ["."])
    #expect(directories(of: "/key.pem") == ["/"])
  }

  @Test func `a Kubernetes volume changes in the directories of its links`() {
    scratch.directory("..2026")
    scratch.link("..data", to: "..2026")
    scratch.link("tls.crt", to: "..data/tls.crt")
    let top = scratch.path
    let version = "\(scratch.path)/..2026"
    #expect(directories(of: "\(top)/tls.crt") == [top, top, version])
  }

  @Test func `a directory in the path may be a relative or an absolute link`() {
    scratch.directory("releases")
    scratch.directory("releases/1")
    scratch.link("current", to: "releases/1")
    scratch.link("releases/1/key.pem", to: "\(scratch.path)/key.pem")
    let top = scratch.path
    #expect(
      directories(of: "\(top)/current/key.pem") == [top, "\(top)/releases/1", top])
  }

  @Test func `a loop of links ends`() {
    scratch.link("a", to: "b")
    scratch.link("b", to: "a")
    #expect(Set(directories(of: "\(scratch.path)/a")) == [scratch.path])
  }

  @Test func `a watch reports a link that is replaced`() throws {
    let watch = try DirectoryWatch()
    scratch.link("current", to: "one")
    #expect(
      directories(of: "\(scratch.path)/current/key.pem").allSatisfy { directory in
        // `one` does not exist, so it cannot be watched. The directory of the link can.
        watch.add(directory) || directory.hasSuffix("/one")
      })
    // poll(2) writes to `entry` only.
    var entry = pollfd(fd: watch.fileDescriptor, events: Int16(POLLIN), revents: 0)
    #expect(unsafe poll(&entry, 1, 0) == 0)
    scratch.link("new", to: "two")
    #expect(unsafe poll(&entry, 1, 120_000) == 1)
    watch.clear()
    #expect(unsafe poll(&entry, 1, 0) == 0)
    // rename(2) reads both strings during the call only.
    unsafe rename("\(scratch.path)/new", "\(scratch.path)/current")
    #expect(unsafe poll(&entry, 1, 120_000) == 1)
  }
}
