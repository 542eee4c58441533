import Sys
import Telemetry

/// Plain-text output, for when there is no log.
package enum Console {
  package static func print(_ text: String) throws(CommandError) {
    do {
      try writeToStandardOutput(text)
    } catch {
      throw CommandError(exitCode: .osError, message: "standard output: \(error)")
    }
  }

  package static func error(_ message: String) { write(message, level: .error) }

  package static func warning(_ message: String) { write(message, level: .warning) }

  /// If standard error goes to systemd's journal, the line gets a priority prefix, so that
  /// `journalctl -p err` shows why startup failed.
  private static func write(_ message: String, level: Log.Level) {
    let journal = processEnvironment()["JOURNAL_STREAM"]
    let isJournal = LogWriter.styleOfStandardError(journalStream: journal) == .journal
    let priority = isJournal ? "<\(level.syslogPriority)>" : ""
    writeToStandardError("\(priority)vault-redirector: \(message)\n")
  }
}
