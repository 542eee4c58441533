/// Whether systemd will start the next process as soon as this one has ended, and keeps the clients
/// waiting meanwhile. It reads the unit as it is now, with every drop-in.
struct RestartCheck {
  let service: SystemdUnit
  /// Those that start the service.
  let sockets: [SystemdUnit]

  /// Why each restart of this unit drains; nil if none has to.
  var obstacle: String? {
    let listens = sockets.contains { socket in
      socket.isActive && ["https", "http"].contains(socket["FileDescriptorName"])
    }
    guard listens else { return "no socket unit listens for clients" }

    // The trial runs the program of the packaged ExecStop= with $OPTIONS.
    let trial = service.commands("ExecStop").first { $0.contains(RestartTrial.command) }
    guard let program = trial?.first else { return "a drop-in has removed the unit's ExecStop=" }
    guard service.commands("ExecStart") == [[program, "$OPTIONS"]] else {
      return "a drop-in has changed ExecStart="
    }
    for key in ["ExecStopPost", "ExecCondition", "ExecStartPre"] {
      let others = service.commands(key).filter { $0 != [program, "--check-config", "$OPTIONS"] }
      if !others.isEmpty { return "clients would wait for the unit's \(key)=" }
    }
    return nil
  }

  /// The same for the restart that is under way. The start waits for every unit that it is ordered
  /// after, which includes the sockets.
  func obstacle(beside jobs: Jobs) -> String? {
    let awaited = service.words("After").first { jobs.type(for: $0) != nil }
    return obstacle ?? awaited.map { "the start has to wait for \($0)" }
  }
}

/// What systemd is doing, or is about to do.
struct Jobs {
  private let rows: [[Substring]]

  /// Reads the lines of `systemctl list-jobs`: `JOB UNIT TYPE STATE`.
  init(listed text: String) {
    rows = text.split(separator: "\n").map { $0.split(separator: " ") }.filter { $0.count >= 4 }
  }

  /// Such as `stop` or `restart`. A `try-restart` of a running unit is a `restart`.
  func type(for unit: String) -> String? { rows.first { $0[1] == unit }.map { String($0[2]) } }
}
