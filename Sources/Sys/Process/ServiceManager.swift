import Glibc

/// The service manager that started this process, such as systemd, and expects a notification when
/// the process is ready, reloads or stops (sd_notify(3)).
package final class ServiceManager: Sendable {
  private let socket: FileDescriptor
  private let address: UnixAddress
  /// How long the manager waits for the next `WATCHDOG=1` before it kills the process; nil without
  /// a watchdog (sd_watchdog_enabled(3)). Capped at a day, so that adding it to a time cannot
  /// overflow.
  package let watchdogTimeout: Duration?

  /// Reads `NOTIFY_SOCKET`: a path, or `@` and a name in the abstract namespace (unix(7)).
  ///
  /// - Returns: nil if the variable is not set.
  /// - Throws: EINVAL for a name that no socket can have, or the error of socket(2).
  package init?(environment: [String: String]) throws(SystemError) {
    guard let name = environment["NOTIFY_SOCKET"], !name.isEmpty else { return nil }
    guard let address = UnixAddress(name) else { throw SystemError("sendto", code: EINVAL) }
    self.address = address
    let type = Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    socket = FileDescriptor(owning: try systemCall("socket") { Glibc.socket(AF_UNIX, type, 0) })
    let pid = environment["WATCHDOG_PID"]
    let isForThisProcess = pid == nil || pid.flatMap { Int32($0) } == getpid()
    let microseconds = environment["WATCHDOG_USEC"].flatMap { Int64($0) } ?? 0
    let isEnabled = isForThisProcess && microseconds > 0
    watchdogTimeout = isEnabled ? min(.microseconds(microseconds), .seconds(86_400)) : nil
  }

  /// Sends one notification with these assignments, such as `READY=1`. It does not wait.
  ///
  /// - Parameter assignments: without line feeds.
  /// - Throws: the error of sendto(2): EAGAIN while the manager's queue is full, ECONNREFUSED or
  ///   ENOENT while nobody listens.
  package func notify(_ assignments: [String]) throws(SystemError) {
    let text = Array(assignments.joined(separator: "\n").utf8)
    let fd = socket.rawValue
    // Send to the address instead of connecting, because a manager that has restarted listens on a
    // new socket. The array and the address are readable during the call.
    _ = unsafe try address.withSockaddr { (pointer, length) throws(SystemError) in
      try systemCall("sendto") { unsafe sendto(fd, text, text.count, 0, pointer, length) }
    }
  }
}
