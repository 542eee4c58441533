import Configuration
import Sys

/// Changes the service's files and units, so that either all of the changes take effect or none
/// does. The setup command, the install command and a sync make their lasting changes through this
/// type. Files in /run, such as the refusals file and the restart markers, are written without it,
/// because a boot discards them.
///
/// ```
/// stage    write the journal, each new file as FILE.new~, and a link to each old one as FILE.old~
/// apply    rename the new files into place, try the service, and restart it
/// commit   or roll back: rename the old files into place, and return the units to their old state
/// ```
///
/// A `Rollback` restores files by renaming them, so it works on a full disk. If the process dies,
/// `Recovery` finds the `Journal` in the next command or at the next boot, and rolls back.
final class Transaction {
  /// The systemd part of a transaction, which only the setup command has.
  struct ServiceChange {
    let wanted: ServiceTransition
    /// Tests the new settings after the `daemon-reload`, while the old process still serves. An
    /// error rolls the transaction back.
    let check: () throws(CommandError) -> Void
    /// The `systemctl` commands that make the daemon reread its files if it is not restarted. They
    /// run before the commit, so that an interruption cannot leave committed files that the daemon
    /// has not read.
    var reloadCommands: [[String]] = []
    /// The longest that the running process takes to drain and stop.
    let stopSeconds: Int
  }

  enum Outcome {
    case untouched, committed, rolledBack
    /// The rollback has failed too. The next command or boot repeats the rollback.
    case unfinished
  }

  private let host: any Host
  private(set) var outcome = Outcome.untouched
  /// Whether the initialiser rolled back an earlier, interrupted transaction.
  private(set) var hasRepaired = false

  /// Waits for the host's lock, and rolls back any interrupted transaction.
  init(on host: any Host) throws(CommandError) {
    self.host = host
    _ = try host.lock(waits: true)
    hasRepaired = try Recovery(host: host, waitsForUnits: true).run()
  }

  /// Like `init(on:)`, but waits neither for the lock nor for systemd's jobs. Use this if the
  /// service's start may be waiting for the calling command, which could otherwise deadlock.
  /// Returns nil if another command has the lock.
  init?(withoutWaitingOn host: any Host) throws(CommandError) {
    guard try host.lock(waits: false) else { return nil }
    self.host = host
    hasRepaired = try Recovery(host: host, waitsForUnits: false).run()
  }

  /// Like `init(withoutWaitingOn:)`, but for a sync, which must not even queue a systemd job.
  /// Throws if rolling back an interrupted transaction would need `systemctl`.
  init?(leavingUnitsAloneOn host: any Host) throws(CommandError) {
    guard try host.lock(waits: false) else { return nil }
    let recovery = Recovery(host: host, waitsForUnits: false)
    if try recovery.involvesUnits() {
      throw CommandError(
        exitCode: .configuration,
        message: "repeat that run, or roll it back with `systemctl start \(Recovery.unit)`")
    }
    self.host = host
    hasRepaired = try recovery.run()
  }

  private func path(_ phase: Journal.Phase) -> String { phase.path(in: host.layout) }

  /// Stages, applies and commits the changes. If a step fails, this rolls back and throws that
  /// step's error.
  ///
  /// - Parameters:
  ///   - filesInPlace: Other files that the new settings need. They are flushed before the commit.
  ///   - checkStaged: Runs after the new files are staged, and before any file is replaced. It runs
  ///     even if there are no changes.
  func run(
    _ changes: [FileChange], service: ServiceChange? = nil, filesInPlace: [String] = [],
    checkStaged: () throws(CommandError) -> Void = {}
  ) throws(CommandError) {
    if changes.isEmpty, service == nil { return try checkStaged() }
    let units = service == nil ? [] : try host.units(SystemdUnit.managed)
    let journal = try journal(of: changes, from: units, to: service?.wanted)
    let rollback = Rollback(of: journal, on: host)
    host.ignoreSignals()
    do {
      try stage(changes, journal)
      try checkStaged()
      try saveOldFiles(journal)
      try host.perform(.rename(path(.staged), to: path(.applying)))
    } catch {
      // No file has been replaced yet, so remove the temporary files and leave the service alone.
      try? rollback.finish()
      throw error
    }
    let changesLinks = service?.wanted.changesLinks(units) ?? false
    do {
      try apply(changes, journal, service, units)
      Flush(host: host).files(filesInPlace)
      if changesLinks { Flush(host: host).unitLinks() }
      try host.perform(.rename(path(.applying), to: path(.staged)))
    } catch {
      rollBackAfterFailure(rollback, changesLinks: changesLinks)
      throw error
    }
    outcome = .committed
    // If this fails, the next command cleans up.
    try? rollback.cleanUp()
  }

  private func journal(
    of changes: [FileChange], from units: [SystemdUnit], to wanted: ServiceTransition?
  ) throws(CommandError) -> Journal {
    let files = try changes.map { change throws(CommandError) in
      Journal.File(
        path: change.path, old: try host.checksum(change.path), new: change.content?.bytes.checksum)
    }
    var back = wanted
    back?.target = ServiceState(of: units)
    return Journal(files: files, service: back)
  }

  // MARK: Forwards

  private func stage(_ changes: [FileChange], _ journal: Journal) throws(CommandError) {
    let text = FileContent(bytes: Array(jsonLine(journal).utf8), access: .root)
    try host.perform(.create(path(.staged), text))
    for change in changes {
      if let content = change.content { try host.perform(.create(change.stagedPath, content)) }
    }
  }

  private func saveOldFiles(_ journal: Journal) throws(CommandError) {
    for file in journal.files where file.old != nil {
      try host.perform(.link(file.path, to: file.savedPath))
    }
  }

  private func apply(
    _ changes: [FileChange], _ journal: Journal, _ service: ServiceChange?, _ units: [SystemdUnit]
  ) throws(CommandError) {
    try host.runCommands(service?.wanted.commandsBeforeFiles(units) ?? [])
    for (change, file) in zip(changes, journal.files) {
      host.say(change.action)
      try host.perform(
        file.new == nil ? .remove(file.path) : .rename(file.stagedPath, to: file.path))
    }
    guard let service else { return }
    try host.runCommands(service.wanted.commandsAfterFiles(units))
    try service.check()
    try host.runCommands(service.reloadCommands)

    let commands = service.wanted.commandsToRun(units)
    let running = units.first { $0.name == SystemdUnit.service && $0.isActive }
    announce(commands, isRunning: running != nil, stopSeconds: service.stopSeconds)
    guard let running else { return try host.runCommands(commands) }
    try host.withVerifiedSettings(of: running) { () throws(CommandError) in
      try host.runCommands(commands)
    }
  }

  private func announce(_ commands: [[String]], isRunning: Bool, stopSeconds: Int) {
    if commands.isEmpty { return }
    // Query the unit again, because the new files may have added an `After=`.
    let service = try? host.unit(SystemdUnit.service)
    let awaited = service.flatMap { try? host.jobs().unit(awaitedBy: $0) }
    if isRunning {
      if commands.count > 1 {
        host.say("the ports change, so the service drains and stops: up to \(stopSeconds) s")
      } else if awaited != nil {
        host.say("the service drains and stops: up to \(stopSeconds) s")
      } else {
        host.say("the restart takes a few seconds, or up to \(stopSeconds) s if it drains")
      }
    }
    guard let awaited else { return }
    host.say(
      "the start will wait for \(awaited), which systemd is still starting or stopping, and this "
        + "host serves no client meanwhile; see `systemctl list-jobs`")
  }

  // MARK: Backwards

  private func rollBackAfterFailure(_ rollback: Rollback, changesLinks: Bool) {
    host.say("that has failed: rolling back, which can take as long as a drain")
    do {
      try rollback.restoreFiles()
      try rollback.restoreService(waits: true)
      if changesLinks { Flush(host: host).unitLinks() }
      try rollback.finish()
      outcome = .rolledBack
    } catch {
      host.complain("the rollback has failed too: \(error)")
      outcome = .unfinished
    }
  }
}

extension Host {
  func runCommands(_ commands: [[String]]) throws(CommandError) {
    for words in commands {
      say("systemctl \(words.joined(separator: " "))")
      try systemctl(words)
    }
  }
}
