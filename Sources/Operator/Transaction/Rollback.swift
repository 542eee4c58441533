import Configuration

/// Undoes the transaction that a journal records. Call `restoreFiles`, `restoreService` and
/// `finish`, in that order. Each step is safe to repeat after an interruption.
struct Rollback {
  private let journal: Journal
  private let host: any Host

  init(of journal: Journal, on host: any Host) {
    self.journal = journal
    self.host = host
  }

  private func path(_ phase: Journal.Phase) -> String { phase.path(in: host.layout) }

  func restoreFiles() throws(CommandError) {
    if let old = journal.service {
      try host.runCommands(old.commandsBeforeFiles(try host.units(SystemdUnit.managed)))
    }
    for file in journal.files.reversed() { try restore(file) }
  }

  private func restore(_ file: Journal.File) throws(CommandError) {
    let present = try host.checksum(file.path)
    let isSaved = try host.read(file.savedPath) != nil
    if present == file.new {
      if isSaved { try host.perform(.rename(file.savedPath, to: file.path)) }
      if file.old == nil { try host.perform(.remove(file.path)) }
    } else if present != file.old, isSaved {
      // Someone else has changed the file meanwhile. Keep that edit, and back the old content up.
      let backup = try FileChange.numberedBackupPath(of: file.path, on: host)
      host.say("\(file.path) has changed since, and stays; its earlier content is in \(backup)")
      try host.perform(.rename(file.savedPath, to: backup))
    }
  }

  /// Returns the units to their old state.
  ///
  /// - Parameter waits: False to only queue the jobs, because the units may be waiting for this
  ///   process.
  func restoreService(waits: Bool) throws(CommandError) {
    guard let old = journal.service else { return }
    let units = try host.units(SystemdUnit.managed)
    // Without systemd, as when an image is built, there are no units to restore.
    if units.isEmpty { return }
    if waits {
      try host.runCommands(old.commandsAfterFiles(units))
      return try run(old.commandsToRun(units), toReach: old.target)
    }
    // Stop units before the `daemon-reload`. After the reload, systemd refuses to stop a unit whose
    // file is gone.
    let jobs = old.commandsToQueue(units)
    try host.runCommands(jobs.stop + old.commandsAfterFiles(units) + jobs.start)
  }

  /// Runs the stop and start commands of a rollback.
  ///
  /// The service may have been starting before the transaction, as in a restart loop. It may then
  /// fail again with the old settings, which must not fail the rollback. So in that case the
  /// service is started separately, and a failure is only a warning.
  private func run(_ commands: [[String]], toReach old: ServiceState) throws(CommandError) {
    let service = SystemdUnit.service
    guard old.process == nil, old.started.contains(service), let start = commands.last else {
      return try host.runCommands(commands)
    }
    let withoutService = start.filter { $0 != service }
    try host.runCommands(commands.dropLast() + (withoutService.count > 1 ? [withoutService] : []))
    do { try host.runCommands([[start[0], service]]) } catch { host.complain("warning: \(error)") }
  }

  /// Marks the transaction as ended, and cleans up.
  func finish() throws(CommandError) {
    if try host.read(path(.applying)) != nil {
      try host.perform(.rename(path(.applying), to: path(.staged)))
    }
    try cleanUp()
  }

  /// Removes the staged files, the saved files and the journal. `Transaction` also calls this after
  /// a commit.
  func cleanUp() throws(CommandError) {
    for file in journal.files {
      try host.perform(.remove(file.stagedPath))
      try host.perform(.remove(file.savedPath))
    }
    try host.perform(.remove(path(.staged)))
  }
}
