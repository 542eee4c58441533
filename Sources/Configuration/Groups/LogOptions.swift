import ArgumentParser
import Frontend
import Telemetry

struct LogOptions: ParsableArguments {
  enum LoggedTarget: String, CaseIterable {
    case off, path
  }

  @Flag(
    name: .shortAndLong,
    help: "Log more: once for info, twice for debug. (default: start, stop, warnings and errors)")
  var verbose: Int

  @Flag(name: .shortAndLong, help: "Log nothing after startup, until SIGUSR1 turns logging on.")
  var logDisable = false

  @Option("Log a line for each request.")
  var accessLog = Boolean(value: false)

  @Option("What --access-log shows of the request target: nothing, or the path without its query.")
  var logPath = Word(value: LoggedTarget.path)

  @Option("Log format: key=value pairs, or one JSON object per line.")
  var logFormat = Word(value: LogLine.Format.logfmt)

  var level: Log.Level { [.warning, .info, .debug][min(verbose, 2)] }

  var accessLogMode: AccessLogMode {
    guard accessLog.value else { return .off }
    return logPath.value == .path ? .withPath : .withoutPath
  }
}
