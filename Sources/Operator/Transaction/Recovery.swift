import Configuration

/// Undoes what a command has left that was killed, or lost power. The caller holds the host's lock.
struct Recovery {
  /// Runs this at boot, before the sockets and the service start.
  /// They are ordered after this unit, so it can only queue systemd's jobs, and not wait for them.
  static let unit = "vault-redirector-recover.service"

  let host: any Host
  /// False if the units wait for this process.
  let waitsForUnits: Bool

  /// - Returns: whether a transaction has been rolled back.
  func run() throws(CommandError) -> Bool {
    let hasRolledBack = try clearJournal()
    // Now, because the caller's own journal will have the same path.
    host.endRefusalOfJournal()
    return hasRolledBack
  }

  private func clearJournal() throws(CommandError) -> Bool {
    if let journal = try journal(.applying) {
      try rollBack(Rollback(of: journal, on: host))
      return true
    }
    if host.exists(Journal.Phase.staged.path(in: host.layout)) {
      // If this journal is incomplete, nothing else has been written. The live files are whole anyway.
      let journal = (try? journal(.staged)) ?? Journal(files: [], service: nil)
      try Rollback(of: journal, on: host).cleanUp()
    }
    return false
  }

  /// Whether the rollback needs systemd. A journal that is only staged needs no rollback.
  func involvesUnits() throws(CommandError) -> Bool { try journal(.applying)?.service != nil }

  private func rollBack(_ rollback: Rollback) throws(CommandError) {
    host.ignoreSignals()
    host.say("an earlier run was interrupted: rolling back, which can take as long as a drain")
    try rollback.restoreFiles()
    // The old settings may not start either. That failure must not block better settings.
    do { try rollback.restoreService(waits: waitsForUnits) } catch {
      host.complain("warning: \(error)")
    }
    try rollback.finish()
  }

  /// Nil if there is none.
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
    // A renewal's user may write in the directory, and must not have root change anything else.
    guard file.isTrusted || journal.isConfined(to: host.layout.directory) else {
      throw CommandError(
        exitCode: .configuration,
        message: "\(path) is not root's, and names a unit or a file that is not directly in "
          + "\(host.layout.directory); repeat the renewal as the file's owner, or remove the file")
    }
    return journal
  }
}
