import Configuration
import Glibc
import Sys

/// The last command of notify-reload.conf. When a reload's commands have ended, systemd waits for
/// `READY=1` only if the daemon has sent `RELOADING=1` by then.
///
/// The daemon handles one signal at a time. So once it has taken a second SIGHUP, it has announced the
/// reload for the first. systemd's `TimeoutStartSec=` limits the wait.
func signalReload(environment: [String: String]) throws(CommandError) {
  guard let pid = environment["MAINPID"].flatMap({ pid_t($0) }), pid > 0 else {
    throw CommandError(exitCode: .usage, message: "MAINPID is not set")
  }
  for _ in 0..<2 {
    do { _ = try systemCall("kill") { kill(pid, SIGHUP) } } catch {
      throw CommandError(exitCode: .osError, message: "\(error)")
    }
    while isPending(SIGHUP, for: pid) { usleep(2000) }
  }
}

/// By `ShdPnd` in proc_pid_status(5). False for a process that has ended.
private func isPending(_ signal: Int32, for pid: pid_t) -> Bool {
  let words = (kernelText(in: "/proc/\(pid)/status") ?? "").split(whereSeparator: \.isWhitespace)
  let mask = words.drop { $0 != "ShdPnd:" }.dropFirst().first.flatMap { UInt64($0, radix: 16) }
  return (mask ?? 0) & (1 << UInt64(signal - 1)) != 0
}
