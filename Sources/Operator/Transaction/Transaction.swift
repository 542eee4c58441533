import Configuration
import Discovery

/// The only code that changes the host. It ends with all of its changes in effect, or with none.
///
/// ```
/// stage    write the journal, each new file as FILE.new~, and a link to each old one as FILE.old~
/// apply    rename the new files into place, try the service, and restart it
/// commit   or roll back: rename the old files into place, and return the units to their old state
/// ```
///
/// A rollback only renames, so it works on a full disk. If the process dies, the next command finds
/// the journal and does that rollback. The caller holds the host's lock.
final class Transaction {
  /// What set-up does with systemd.
  struct ServiceChange {
    let wanted: ServiceState
    /// Runs when systemd has the new files, and the old process still serves.
    let check: () throws(StartupError) -> Void
    /// The longest that the running process takes to drain and stop.
    let stopSeconds: Int
  }

  enum Outcome {
    case untouched, committed, rolledBack
    /// The rollback has failed too. The next command tries it again.
    case unfinished
  }

  private let host: any Host
  private(set) var outcome = Outcome.untouched
  /// Whether an interrupted transaction has been rolled back.
  private(set) var hasRepaired = false

  /// Takes the lock, and repairs what an earlier command has left.
  init(on host: any Host) throws(StartupError) {
    self.host = host
    try host.lock()
    try recover()
  }

  private func path(_ phase: Journal.Phase) -> String { phase.path(in: host.layout) }

  private func managedUnits() throws(StartupError) -> [SystemdUnit] {
    try host.units(SystemdUnit.managed)
  }

  func run(_ changes: [FileChange], service: ServiceChange? = nil) throws(StartupError) {
    if changes.isEmpty, service == nil { return }
    let units = service == nil ? [] : try managedUnits()
    let journal = try journal(of: changes, from: units, to: service?.wanted)
    host.ignoreSignals()
    do {
      try stage(changes, journal)
    } catch {
      try? cleanUp(journal)
      throw error
    }
    do {
      try host.perform(.rename(path(.staged), to: path(.applying)))
      try apply(changes, journal, service, units)
      try host.perform(.rename(path(.applying), to: path(.staged)))
    } catch {
      rollBackAfterFailure(journal)
      throw error
    }
    outcome = .committed
    // The next command does this otherwise.
    try? cleanUp(journal)
  }

  private func journal(
    of changes: [FileChange], from units: [SystemdUnit], to wanted: ServiceState?
  ) throws(StartupError) -> Journal {
    let files = try changes.map { change throws(StartupError) in
      Journal.File(
        path: change.path, old: try host.checksum(change.path), new: change.content?.bytes.checksum)
    }
    guard let wanted else { return Journal(files: files, service: nil) }
    var old = ServiceState(of: units)
    old.reopensSockets = wanted.reopensSockets
    old.replacesUnit = wanted.replacesUnit
    return Journal(files: files, service: old)
  }

  // MARK: Forwards

  private func stage(_ changes: [FileChange], _ journal: Journal) throws(StartupError) {
    let text = FileContent(bytes: Array(jsonLine(journal).utf8), access: .root)
    try host.perform(.create(path(.staged), text))
    for (change, file) in zip(changes, journal.files) {
      if let content = change.content { try host.perform(.create(file.stagedPath, content)) }
      if file.old != nil { try host.perform(.link(file.path, to: file.savedPath)) }
    }
  }

  private func apply(
    _ changes: [FileChange], _ journal: Journal, _ service: ServiceChange?, _ units: [SystemdUnit]
  ) throws(StartupError) {
    try systemctl(service?.wanted.commandsBeforeFiles(units) ?? [])
    for (change, file) in zip(changes, journal.files) {
      host.say(change.action)
      try host.perform(
        file.new == nil ? .remove(file.path) : .rename(file.stagedPath, to: file.path))
    }
    guard let service else { return }
    try systemctl(service.wanted.commandsAfterFiles(units))
    try service.check()

    let commands = service.wanted.commandsToRun(units)
    guard let running = units.first(where: { $0.name == SystemdUnit.service && $0.isActive }) else {
      return try systemctl(commands)
    }
    if commands.count == 1 {
      host.say("the restart takes a few seconds, or up to \(service.stopSeconds) s if it drains")
    } else if !commands.isEmpty {
      host.say("the ports change, so the service drains and stops: up to \(service.stopSeconds) s")
    }
    try host.withVerifiedSettings(of: running) { () throws(StartupError) in try systemctl(commands)
    }
  }

  private func systemctl(_ commands: [[String]]) throws(StartupError) {
    for words in commands {
      host.say("systemctl \(words.joined(separator: " "))")
      try host.systemctl(words)
    }
  }

  // MARK: Backwards

  private func rollBackAfterFailure(_ journal: Journal) {
    host.say("that has failed: rolling back, which can take as long as a drain")
    do {
      try restoreFiles(journal)
      try restoreService(journal)
      try finish(journal)
      outcome = .rolledBack
    } catch {
      host.complain("the rollback has failed too: \(error)")
      outcome = .unfinished
    }
  }

  private func recover() throws(StartupError) {
    if let bytes = try host.read(path(.applying)) {
      guard let journal = Journal.decode(bytes) else {
        throw StartupError(
          exitCode: .configuration,
          message: "\(path(.applying)) is damaged, or from a later release; run that release's "
            + "set-up, or remove the file and add --force")
      }
      host.ignoreSignals()
      host.say("an earlier run was interrupted: rolling back, which can take as long as a drain")
      hasRepaired = true
      try restoreFiles(journal)
      // The old settings may be what does not start. That must not keep better ones out.
      do { try restoreService(journal) } catch { host.complain("warning: \(error)") }
      try finish(journal)
    } else if let bytes = try host.read(path(.staged)) {
      // If it is incomplete, nothing else has been written.
      try cleanUp(Journal.decode(bytes) ?? Journal(files: [], service: nil))
    }
  }

  /// Any of these steps may have been done before.
  private func restoreFiles(_ journal: Journal) throws(StartupError) {
    try systemctl(journal.service?.commandsBeforeFiles(try managedUnits()) ?? [])
    for file in journal.files.reversed() { try restore(file) }
  }

  private func restore(_ file: Journal.File) throws(StartupError) {
    let present = try host.checksum(file.path)
    let isSaved = try host.read(file.savedPath) != nil
    if present == file.new {
      if isSaved { try host.perform(.rename(file.savedPath, to: file.path)) }
      if file.old == nil { try host.perform(.remove(file.path)) }
    } else if present != file.old, isSaved {
      // Someone has written it since. Neither that nor the old content may be lost.
      let backup = try FileChange.numberedBackupPath(of: file.path, on: host)
      host.say("\(file.path) has changed since, and stays; its earlier content is in \(backup)")
      try host.perform(.rename(file.savedPath, to: backup))
    }
  }

  private func restoreService(_ journal: Journal) throws(StartupError) {
    guard let old = journal.service else { return }
    let units = try managedUnits()
    // An image may be built without systemd.
    if units.isEmpty { return }
    try systemctl(old.commandsAfterFiles(units) + old.commandsToRun(units))
  }

  private func finish(_ journal: Journal) throws(StartupError) {
    if try host.read(path(.applying)) != nil {
      try host.perform(.rename(path(.applying), to: path(.staged)))
    }
    try cleanUp(journal)
  }

  private func cleanUp(_ journal: Journal) throws(StartupError) {
    for file in journal.files {
      try host.perform(.remove(file.stagedPath))
      try host.perform(.remove(file.savedPath))
    }
    try host.perform(.remove(path(.staged)))
  }
}
