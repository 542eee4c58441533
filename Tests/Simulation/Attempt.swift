import Glibc

/// Runs this program in a child process, because a script may crash it or make it hang.
struct Attempt {
  /// The child's reports, one for each line.
  private(set) var reports: [Report] = []
  /// Everything that the child wrote to its standard output.
  let text: String
  /// What the child found; nil if nothing.
  private(set) var failure: Failure?

  /// Describes a failure so that two runs can be compared.
  struct Failure {
    /// The invariant, or how the process ended.
    let kind: String
    let detail: String
    /// The index of the operation that failed; nil if the process ended without a report.
    let step: Int?
  }

  /// The seed of the last script that the child began.
  var lastSeed: UInt64? {
    for case .begins(let seed) in reports.reversed() { return seed }
    return nil
  }

  /// Runs the child and waits for its end.
  ///
  /// - Parameter isQuiet: discards what the child writes to standard error.
  init(_ arguments: [String], isQuiet: Bool) throws {
    var pipe: [Int32] = [-1, -1]
    // The array has room for the two descriptors that pipe(2) writes.
    guard unsafe Glibc.pipe(&pipe) == 0 else {
      throw Violation("set-up", "pipe(2) failed: \(errno)")
    }
    for end in pipe { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
    let readEnd = pipe[0]
    let writeEnd = pipe[1]
    let child = try Self.start(arguments, output: writeEnd, isQuiet: isQuiet)
    close(writeEnd)
    text = Self.readAll(readEnd)
    close(readEnd)
    var status: Int32 = 0
    while unsafe waitpid(child, &status, 0) < 0, errno == EINTR {}
    reports = text.split(separator: "\n").compactMap { Report(line: $0) }
    failure = failure(status)
  }

  private func failure(_ status: Int32) -> Failure? {
    for case .found(_, let step, let violation) in reports {
      return Failure(kind: violation.invariant, detail: violation.detail, step: step)
    }
    let signal = status & 0x7F
    if signal == 0, status == 0 { return nil }
    if signal == SIGALRM || signal == SIGPROF {
      return Failure(kind: "no iteration hangs", detail: "the process hangs", step: nil)
    }
    let end = signal != 0 ? "signal \(signal)" : "status \(status >> 8)"
    return Failure(kind: "the process does not crash", detail: "it ended with \(end)", step: nil)
  }

  private static func start(
    _ arguments: [String], output: Int32, isQuiet: Bool
  ) throws -> pid_t {
    // Initialized and destroyed in this function. The child gets copies of the descriptors.
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    _ = unsafe posix_spawn_file_actions_adddup2(&actions, output, 1)
    if isQuiet {
      unsafe posix_spawn_file_actions_addopen(&actions, 2, "/dev/null", O_WRONLY, 0)
    }
    // The copies of the strings are freed after posix_spawn(3) has returned.
    let words = ["Simulation", "--child"] + arguments
    let vector = unsafe words.map { (word: String) in unsafe strdup(word) } + [nil]
    defer { unsafe vector.forEach { unsafe free($0) } }
    var child = pid_t()
    let code = unsafe posix_spawn(&child, "/proc/self/exe", &actions, nil, vector, environ)
    guard code == 0 else { throw Violation("set-up", "posix_spawn(3) failed: \(code)") }
    return child
  }

  private static func readAll(_ descriptor: Int32) -> String {
    var text: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 65_536)
    while true {
      // read(2) writes at most as many bytes as the array has.
      let count = unsafe read(descriptor, &buffer, buffer.count)
      if count < 0, errno == EINTR { continue }
      if count <= 0 { break }
      text += buffer[..<count]
    }
    return String(decoding: text, as: UTF8.self)
  }
}
