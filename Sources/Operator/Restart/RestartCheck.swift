import Handover

/// Checks that the service's unit allows a quick restart. systemd must keep the client port open,
/// and start the next daemon as soon as the old one exits. The check reads the unit as it is now,
/// with every drop-in.
struct RestartCheck {
  let service: SystemdUnit
  /// The socket units that start the service.
  let sockets: [SystemdUnit]

  /// Why every restart of this unit must drain, or nil if a restart can be quick.
  var drainReason: DrainReason? {
    let listens = sockets.contains { socket in
      socket.isActive && ["https", "http"].contains(socket["FileDescriptorName"])
    }
    guard listens else { return .noClientSocket }

    // `try-restart` tests its own program with `$OPTIONS`. That test predicts the next start only
    // if `ExecStart=` runs the same program, with just `$OPTIONS`.
    let trial = service.commands("ExecStop").first { $0.contains(RestartTrial.command) }
    guard let program = trial?.first else { return .trialRemoved }
    guard service.commands("ExecStart") == [[program, "$OPTIONS"]] else {
      return .startChanged
    }
    // Clients would wait for any command that runs between the two daemons, so allow only the
    // packaged unit's own commands.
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

  /// Why the restart that is under way must drain, or nil if it can be quick. Besides the unit's
  /// settings, this checks systemd's queued jobs. If a unit in the service's `After=` has a job,
  /// the next start would wait for that job.
  func drainReason(beside jobs: Jobs) -> DrainReason? {
    let awaited = jobs.unit(awaitedBy: service)
    return drainReason ?? awaited.map { .startWaits(forUnit: $0) }
  }
}
