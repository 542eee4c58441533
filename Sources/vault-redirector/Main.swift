import Glibc
import Sys
import TLS
import Telemetry

/// Ends the process, and calls nothing that a signal handler must not (signal-safety(7)). A closure
/// in `main` would first check that it is on the main actor, which allocates memory.
private nonisolated func endBySignal(_ number: Int32) { _exit(128 + number) }

/// Parses the options, runs what they ask for, and exits with its exit code.
@main
struct Main {
  static func main() {
    // SIGTERM and SIGINT end the process until the supervisor reads them, and again after that. The
    // kernel would not do this by itself for the first process of a container.
    for number in [SIGTERM, SIGINT] { signal(number, endBySignal) }
    openStandardStreams()
    // Only the signals that stop the process may end it while it starts.
    SignalReader.block([
      SIGHUP, SIGUSR1, SIGUSR2, SignalReader.drain, SignalReader.undrain, SignalReader.drainRequest,
    ])
    // This must happen before any secret is read. If a sandbox forbids it, the program prints a
    // warning and serves nevertheless.
    do { try forbidDumps() } catch { warnOfDumps(error) }
    var settings = Settings(processArguments())
    do throws(StartupError) {
      // This must happen before anything else uses OpenSSL. Otherwise libcurl would start it with
      // an exit handler.
      guard isOpenSSLStarted else {
        throw StartupError(
          exitCode: .configuration, message: "OpenSSL cannot start: check its openssl.cnf")
      }
      let environment = processEnvironment()
      switch try Options.parse(&settings, environment: environment) {
      case .show(let text):
        try finish(with: Report([text], .success))
      case .check(let options):
        try finish(
          with: Report(
            checking: options, settings: settings, environment: environment))
      case .printTarget(let options):
        try finish(with: Report(ofTarget: options, environment: environment))
      case .run(let options):
        let configuration = try Configuration(options, environment: environment)
        let start = settings.line(configuration, environment: environment)
        let exitCode = try Supervisor(configuration, start: start, environment: environment).run()
        exit(exitCode.rawValue)
      }
    } catch {
      // One line. Error texts quote wrong values of options, but no tokens, passwords or keys.
      let priority = priority(of: .error)
      writeToStandardError("\(priority)vault-redirector: \(settings.located(error).message)\n")
      exit(error.exitCode.rawValue)
    }
  }

  private static func finish(with report: Report) throws(StartupError) -> Never {
    do {
      try writeToStandardOutput(report.text)
    } catch {
      throw StartupError(exitCode: .osError, message: "standard output: \(error)")
    }
    exit(report.exitCode.rawValue)
  }

  /// The priority before a line for the journal, and nothing elsewhere. Without it, `journalctl -p
  /// err` would not show why the program has not started.
  private static func priority(of level: Log.Level) -> String {
    let journal = processEnvironment()["JOURNAL_STREAM"]
    let style = LogWriter.styleOfStandardError(journalStream: journal)
    return style == .journal ? "<\(level.syslogPriority)>" : ""
  }

  private static func warnOfDumps(_ error: SystemError) {
    writeToStandardError(
      "\(priority(of: .warning))vault-redirector: \(error): "
        + "other processes of this user can read the memory of this one; "
        + "allow prctl(2) in the sandbox\n")
  }
}

/// Why the program does not start: one line for the operator, and the exit code for a supervisor
/// such as systemd.
struct StartupError: Error {
  let exitCode: ExitCode
  let message: String

  /// An error for wrong use of an option or a variable.
  static func usage(_ option: String, _ reason: String) -> StartupError {
    StartupError(exitCode: .usage, message: "\(option): \(reason)")
  }
}

/// The exit codes of the process, as in sysexits.h.
enum ExitCode: Int32 {
  case success = 0
  /// Stopped before all requests were finished (`--shutdown-timeout`).
  case cut = 1
  /// An option is unknown, has an invalid value, or contradicts another one.
  case usage = 64
  /// A file that an option names cannot be read.
  case noInput = 66
  /// `--print-target` found no active node.
  case unavailable = 69
  /// The operating system refused something: an address, a thread, a descriptor, or what was to be
  /// printed.
  case osError = 71
  /// A file can be read but not used, or options do not fit together.
  case configuration = 78
}
