import Handover

/// Whether systemd will start the next process as soon as the running process has ended, and keeps
/// the clients waiting meanwhile. The check reads the unit as it is now, with every drop-in.
struct RestartCheck {
  let service: SystemdUnit
  /// The socket units that start the service.
  let sockets: [SystemdUnit]

  /// Why each restart of this unit drains; nil if a restart can be quick.
  var drainReason: DrainReason? {
    let listens = sockets.contains { socket in
      socket.isActive && ["https", "http"].contains(socket["FileDescriptorName"])
    }
    guard listens else { return .noClientSocket }

    // The trial runs the program of the packaged ExecStop= with $OPTIONS.
    let trial = service.commands("ExecStop").first { $0.contains(RestartTrial.command) }
    guard let program = trial?.first else { return .trialRemoved }
    guard service.commands("ExecStart") == [[program, "$OPTIONS"]] else {
      return .startChanged
    }
    let packaged = [
      [program, "--operator", SourceSync.Occasion.job.rawValue, "$OPTIONS"],
      [program, "--check-config", "$OPTIONS"],
    ]
    for key in ["ExecStopPost", "ExecCondition", "ExecStartPre"] {
      let others = service.commands(key).filter { !packaged.contains($0) }
      if !others.isEmpty { return .addedCommand(key) }
    }
    return nil
  }

  /// Why the restart that is under way drains. The start waits for every unit that it is ordered
  /// after, which includes the sockets.
  func drainReason(beside jobs: Jobs) -> DrainReason? {
    let awaited = jobs.unit(awaitedBy: service)
    return drainReason ?? awaited.map { .startWaits(forUnit: $0) }
  }
}
