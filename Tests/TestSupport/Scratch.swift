import Glibc
import Synchronization

/// The files of this test run, in a directory that is removed when the process ends.
package enum Scratch {
  package static let directory: String = {
    let base = unsafe getenv("TMPDIR").map { unsafe String(cString: $0) } ?? "/tmp"
    var template = Array("\(base)/redirector-tests.XXXXXX".utf8CString)
    // mkdtemp(3) replaces the last six characters of the array.
    let path = unsafe template.withUnsafeMutableBufferPointer { buffer in
      unsafe buffer.baseAddress.flatMap { unsafe mkdtemp($0) }.map { unsafe String(cString: $0) }
    }
    atexit { _ = try? Subprocess.run("rm", "-rf", Scratch.directory) }
    return path ?? base
  }()

  private static let count = Atomic<Int>(0)

  /// A new path that ends in `name`.
  package static func file(_ name: String) -> String {
    "\(directory)/\(count.add(1, ordering: .relaxed).newValue)-\(name)"
  }

  /// Writes `text` to a new file whose path ends in `name`, and returns the path.
  package static func write(_ text: String, _ name: String) throws -> String {
    let path = file(name)
    try write(text, to: path)
    return path
  }

  /// Replaces the file at `path`. Only its owner can read it.
  package static func write(_ text: String, to path: String) throws {
    guard let stream = unsafe fopen(path, "we") else {
      throw Subprocess.Failed(description: "cannot write \(path): \(errno)")
    }
    fchmod(unsafe fileno(stream), 0o600)
    unsafe fputs(text, stream)
    unsafe fclose(stream)
  }

  /// Writes the content of both files to a new one, and returns its path.
  package static func join(_ first: String, _ second: String) throws -> String {
    try write(try read(first) + read(second), "joined.pem")
  }

  package static func read(_ path: String) throws -> String {
    guard let stream = unsafe fopen(path, "re") else {
      throw Subprocess.Failed(description: "cannot read \(path): \(errno)")
    }
    defer { unsafe fclose(stream) }
    var text: [UInt8] = []
    while case let character = unsafe getc(stream), character != EOF {
      text.append(UInt8(truncatingIfNeeded: character))
    }
    return String(decoding: text, as: UTF8.self)
  }
}
