import Glibc

/// A program that a test runs. Its output goes to a file, because a pipe could fill up and would
/// need a thread to read it.
package final class Subprocess {
  package struct Failed: Error, CustomStringConvertible {
    package let description: String

    package init(description: String) {
      self.description = description
    }
  }

  /// What the toolchain needs, and what `CTestEnvironment` sets. No other variable reaches the
  /// program, such as a developer's `VAULT_TOKEN`.
  private static let environment: [String] = [
    "ASAN_OPTIONS", "LSAN_OPTIONS", "TSAN_OPTIONS", "LD_LIBRARY_PATH", "LLVM_PROFILE_FILE", "PATH",
    "SSL_CERT_FILE", "TMPDIR",
  ].compactMap { name in
    // The value is copied at once, and no test changes the environment.
    guard let value = unsafe getenv(name) else { return nil }
    return unsafe name + "=" + String(cString: value)
  }

  /// glibc has this function since 2.34, with this type, but declares it only under `_GNU_SOURCE`.
  private static let addCloseFrom = unsafe unsafeBitCast(
    dlsym(nil, "posix_spawn_file_actions_addclosefrom_np"),
    to: (@convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, Int32) -> Int32).self)

  private let process: pid_t
  private let outputPath: String
  /// Set once the process is reaped, after which its ID may belong to another.
  private var exitStatus: Int32?

  /// Starts `arguments[0]`, which is looked up in PATH. The program reads `input`, and writes its
  /// output and errors to one file.
  package init(_ arguments: [String], input: String = "") throws {
    let inputPath = try Scratch.write(input, "input")
    outputPath = Scratch.file("output")
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    unsafe posix_spawn_file_actions_addopen(&actions, 0, inputPath, O_RDONLY, 0)
    unsafe posix_spawn_file_actions_addopen(&actions, 1, outputPath, O_WRONLY | O_CREAT, 0o600)
    unsafe posix_spawn_file_actions_adddup2(&actions, 1, 2)
    // The program must not keep the pipes and sockets of concurrent tests open.
    _ = unsafe Self.addCloseFrom(&actions, 3)
    // The copies of the strings are freed after posix_spawnp(3) has returned.
    var vector = unsafe arguments.map { unsafe strdup($0) } + [nil]
    defer { unsafe vector.forEach { unsafe free($0) } }
    var variables = unsafe Self.environment.map { unsafe strdup($0) } + [nil]
    defer { unsafe variables.forEach { unsafe free($0) } }
    var process: pid_t = 0
    let result = unsafe posix_spawnp(&process, arguments[0], &actions, nil, &vector, &variables)
    if result != 0 { throw Failed(description: "cannot run \(arguments[0]): \(result)") }
    self.process = process
  }

  /// Waits for the program's end. Returns its exit status, or 128 plus the signal that ended it,
  /// and its output.
  package func wait() throws -> (status: Int32, output: String) {
    while true {
      if let exitStatus { return (exitStatus, try output()) }
      try reap(options: 0)
    }
  }

  package func hasExited() throws -> Bool {
    if exitStatus == nil { try reap(options: WNOHANG) }
    return exitStatus != nil
  }

  /// What the program has written so far.
  package func output() throws -> String { try Scratch.read(outputPath) }

  package func send(signal: Int32) {
    if exitStatus == nil { kill(process, signal) }
  }

  private func reap(options: Int32) throws {
    var status: Int32 = 0
    // waitpid(2) writes `status` during the call only.
    let result = unsafe waitpid(process, &status, options)
    if result < 0, errno != EINTR { throw Failed(description: "waitpid: \(errno)") }
    guard result == process else { return }
    exitStatus = status & 0x7F == 0 ? (status >> 8) & 0xFF : 128 + (status & 0x7F)
  }

  /// Runs a program and returns its output. Throws `Failed` with that output if the exit status is
  /// not 0.
  @discardableResult
  package static func run(_ arguments: String...) throws -> String {
    let (status, output) = try Subprocess(arguments).wait()
    if status != 0 {
      throw Failed(description: "\(arguments.joined(separator: " ")): exit \(status)\n\(output)")
    }
    return output
  }
}
