import Configuration

/// Rolls back a transaction that a kill or a power loss interrupted, or whose rollback failed. Each
/// `Transaction` runs this first, once it holds the host's lock.
struct Recovery {
  /// The unit that runs a recovery at boot. The sockets and the service start only after this unit
  /// has finished. So the recovery can queue their start, but would deadlock if it waited for them.
  static let unit = "vault-redirector-recover.service"

  let host: any Host
  /// Whether to wait for systemd's jobs. False if the units may themselves be waiting for this
  /// process.
  let waitsForUnits: Bool

  /// - Returns: Whether a transaction was rolled back.
  func run() throws(CommandError) -> Bool {
    let hasRolledBack = try clearJournal()
    // The refusals file may have a line saying that the old journal blocks the sync. Remove that
    // line now. The caller's new journal will get the same path, so the line would seem to be about
    // the new journal.
    host.endRefusalOfJournal()
    return hasRolledBack
  }

  private func clearJournal() throws(CommandError) -> Bool {
    if let journal = try journal(.applying) {
      try rollBack(Rollback(of: journal, on: host))
      return true
    }
    if host.exists(Journal.Phase.staged.path(in: host.layout)) {
      // The `staged` phase needs no rollback, so an unreadable journal can simply be removed. The
      // journal is written before the temporary files. So if a crash cut the journal short, there
      // are no temporary files to clean up.
      let journal = (try? journal(.staged)) ?? Journal(files: [], service: nil)
      try Rollback(of: journal, on: host).cleanUp()
    }
    return false
  }

  /// Whether an interrupted transaction needs a rollback that runs `systemctl`. A journal in the
  /// `staged` phase needs no rollback.
  func involvesUnits() throws(CommandError) -> Bool { try journal(.applying)?.service != nil }

  private func rollBack(_ rollback: Rollback) throws(CommandError) {
    host.ignoreSignals()
    host.say("an earlier run was interrupted: rolling back, which can take as long as a drain")
    try rollback.restoreFiles()
    // If the service fails to start with the old settings, only warn. An error would end the
    // command that runs this recovery, and the operator could not apply settings that work.
    do { try rollback.restoreService(waits: waitsForUnits) } catch {
      host.complain("warning: \(error)")
    }
    try rollback.finish()
  }

  /// Reads the journal of this phase, or returns nil if there is none. Throws if it is unreadable,
  /// damaged or unsafe.
  private func journal(_ phase: Journal.Phase) throws(CommandError) -> Journal? {
    let path = phase.path(in: host.layout)
    let file: (bytes: [UInt8], isTrusted: Bool)?
    do { file = try host.readCheckingOwner(path) } catch {
      throw CommandError(
        exitCode: error.exitCode,
        message:
          "an earlier run was interrupted: \(error). As root, run: systemctl start \(Self.unit)")
    }
    guard let file else { return nil }
    guard let journal = Journal.decode(file.bytes) else {
      throw CommandError(
        exitCode: .configuration,
        message: "\(path) is damaged, or from a later release; run that release's set-up, or "
          + "remove the file and add --force")
    }
    // A non-root user who renews certificates can write a journal too. Such a journal must not make
    // root change anything outside the service's directory.
    guard file.isTrusted || journal.isConfined(to: host.layout.directory) else {
      throw CommandError(
        exitCode: .configuration,
        message: "\(path) is not root's, and names a unit or a file that is not directly in "
          + "\(host.layout.directory); repeat the renewal as the file's owner, or remove the file")
    }
    return journal
  }
}
