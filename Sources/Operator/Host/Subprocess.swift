import Glibc
import Sys

/// Runs a program with no standard input, waits for it to exit, and keeps its output.
///
/// It uses posix_spawn(3), because swift-subprocess would add 0.85 MB and two dependencies for one
/// blocking call.
struct Subprocess {
  /// The exit code, or 128 plus the number of the signal that ended the program.
  let status: Int32
  let output: String
  /// Standard error, without surrounding white space.
  let errors: String

  /// - Parameters:
  ///   - words: The program, which is looked up in `PATH`, and its arguments.
  ///   - keepsSignalMask: Whether the signals that this process blocks stay blocked in the program.
  init(_ words: [String], environment: [String: String], keepsSignalMask: Bool) throws(SystemError)
  {
    let outputPipe = try Pipe()
    let errorPipe = try Pipe()
    let pid = try Self.spawn(
      words, environment, outputPipe, errorPipe, keepsSignalMask: keepsSignalMask)
    Self.readToEnd([outputPipe, errorPipe])
    var result: Int32 = 0
    // waitpid(2) writes only `result`.
    while unsafe waitpid(pid, &result, 0) < 0 {
      if errno != EINTR { throw SystemError("waitpid", code: errno) }
    }
    let signal = result & 0x7F
    status = signal == 0 ? (result >> 8) & 0xFF : 128 + signal
    output = String(decoding: outputPipe.bytes, as: UTF8.self)
    errors = trimmed(String(decoding: errorPipe.bytes, as: UTF8.self))
  }

  private static func spawn(
    _ words: [String], _ environment: [String: String], _ output: Pipe, _ errors: Pipe,
    keepsSignalMask: Bool
  ) throws(SystemError) -> pid_t {
    // All pointers here refer to local values or to copies of strings. They are used only until
    // posix_spawnp(3) returns, and are released when this function returns.
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    unsafe posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    unsafe posix_spawn_file_actions_adddup2(&actions, output.writer, STDOUT_FILENO)
    unsafe posix_spawn_file_actions_adddup2(&actions, errors.writer, STDERR_FILENO)

    var attributes = posix_spawnattr_t()
    unsafe posix_spawnattr_init(&attributes)
    defer { unsafe posix_spawnattr_destroy(&attributes) }
    // This flag gives the program the attributes' signal mask, which is empty and blocks nothing.
    if !keepsSignalMask {
      unsafe posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
    }

    let variables = environment.map { "\($0.key)=\($0.value)" }
    let argv = unsafe words.map { unsafe strdup($0) } + [nil]
    let envp = unsafe variables.map { unsafe strdup($0) } + [nil]
    defer {
      for index in words.indices { unsafe free(argv[index]) }
      for index in variables.indices { unsafe free(envp[index]) }
    }

    var pid: pid_t = 0
    let code = unsafe posix_spawnp(&pid, words[0], &actions, &attributes, argv, envp)
    if code != 0 { throw SystemError(words[0], code: code) }
    return pid
  }

  /// Reads both pipes together. Otherwise the program could block on one full pipe while this
  /// process waits on the other.
  private static func readToEnd(_ pipes: [Pipe]) {
    for pipe in pipes { pipe.closeWriter() }
    var open = pipes
    while !open.isEmpty {
      var entries = open.map { pollfd(fd: $0.reader, events: Int16(POLLIN), revents: 0) }
      // poll(2) fills as many entries as the array has.
      _ = unsafe poll(&entries, nfds_t(entries.count), -1)
      for (pipe, entry) in zip(open, entries) where entry.revents != 0 { pipe.readSome() }
      open.removeAll(where: \.hasEnded)
    }
  }

  private final class Pipe {
    let reader: Int32
    private(set) var writer: Int32
    private(set) var bytes: [UInt8] = []
    private(set) var hasEnded = false

    init() throws(SystemError) {
      var ends: [Int32] = [-1, -1]
      // pipe(2) fills the two elements.
      if unsafe pipe(&ends) != 0 { throw SystemError("pipe", code: errno) }
      for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
      reader = ends[0]
      writer = ends[1]
    }

    deinit {
      close(reader)
      closeWriter()
    }

    func closeWriter() {
      if writer >= 0 { close(writer) }
      writer = -1
    }

    func readSome() {
      var buffer = [UInt8](repeating: 0, count: 16 << 10)
      // read(2) writes at most as many bytes as the array has.
      let count = unsafe read(reader, &buffer, buffer.count)
      if count > 0 { bytes += buffer[..<count] }
      hasEnded = count == 0 || (count < 0 && errno != EINTR)
    }
  }
}
