/// Why a restart drains instead of being quick. The command or daemon that finds the reason logs it
/// after `heading`.
package enum DrainReason: Equatable, Sendable, CustomStringConvertible {
  // Found by `check-restart`, from systemd and the kernel.
  case systemdQueryFailed(String)
  case noClientSocket
  case trialRemoved
  case startChanged
  /// The unit has an extra command under this key, such as `ExecStartPre`.
  case addedCommand(String)
  case startWaits(forUnit: String)
  case missingPort(UInt16, ofSocket: String)

  // Found by `try-restart`, as the service.
  case credentials
  case nextWouldNotServe(String)
  /// The next settings have no drain delay, so `try-restart` skips discovery. A daemon without a
  /// drain delay gains no time from a quick restart.
  case noDrainDelay

  /// `check-restart` or `try-restart` could not write its marker file.
  case markerNotWritten(String)

  // Found by the daemon, despite a permit.
  case changedSettings
  case passthrough
  case ownSocket
  case failover
  /// The daemon is already draining, and a load balancer may have noticed.
  case drainHasBegun

  /// The start of the log line. It avoids the word "drain", because the `ExecStop=` commands cannot
  /// tell whether the running daemon has a `--drain-delay`. Without one, the daemon does not drain.
  package static let heading = "this restart is a plain stop and start"

  package var description: String {
    switch self {
    case .systemdQueryFailed(let error): "systemd cannot be queried: \(error)"
    case .noClientSocket: "no socket unit listens for clients"
    case .trialRemoved: "a drop-in has removed the unit's ExecStop="
    case .startChanged: "a drop-in has changed ExecStart="
    case .addedCommand(let key): "clients would wait for the unit's \(key)="
    case .startWaits(let unit): "the start has to wait for \(unit)"
    case .missingPort(let port, let socket):
      "the running process does not listen on port \(port) of \(socket)"
    case .credentials: "systemd loads the new credentials only at the start"
    case .nextWouldNotServe(let error): "the next process would not serve: \(error)"
    case .noDrainDelay: "the next settings have no --drain-delay"
    case .markerNotWritten(let error): "cannot write to the runtime directory: \(error)"
    case .changedSettings: "the settings have changed"
    case .passthrough: "a passthrough port stops only when its connections have ended"
    case .ownSocket: "a client port has no socket unit"
    case .failover: "clients are waiting for a failover"
    case .drainHasBegun: "a drain has already begun"
    }
  }
}
