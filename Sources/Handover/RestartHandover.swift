import Glibc
package import Sys

/// How the unit's `ExecStop=` commands let the running process stop without a drain.
///
/// ```
/// check-restart, as root      systemd restarts a unit that starts quickly     ─► request
/// set-up                      it has verified the changed settings            ─► verified
/// try-restart, as the service the next start will work and find a target      ─► permit
/// the daemon, at the signal   takes the permit
/// ```
///
/// Without a permit the daemon drains, so whatever fails on the way leaves the safe behaviour. The
/// files are in the runtime directory, and their names have systemd's ID of the running process:
/// `restart-request-ID`, `restart-verified-ID` and `restart-permit-ID`. After an upgrade, the next
/// release writes them for this one, so the names are part of the stored format.
///
/// The markers are written outside any transaction, because a boot discards them.
package struct RestartHandover {
  package enum Marker: String {
    case request, verified, permit
  }

  private let directory: String
  private let invocationID: String

  package init(directory: String, invocationID: String) {
    self.directory = directory
    self.invocationID = invocationID
  }

  /// Nil outside a unit with a runtime directory.
  package init?(environment: [String: String]) {
    // systemd separates several directories by colons.
    guard let directory = environment["RUNTIME_DIRECTORY"]?.split(separator: ":").first,
      let invocationID = environment["INVOCATION_ID"]
    else { return nil }
    self.init(directory: String(directory), invocationID: invocationID)
  }

  private func path(_ marker: Marker) -> String {
    "\(directory)/restart-\(marker.rawValue)-\(invocationID)"
  }

  package func leave(_ marker: Marker, text: String = "") throws(SystemError) {
    let bytes = Array(text.utf8)
    try replaceFile(at: path(marker), with: bytes.span)
  }

  /// - Returns: whether it was there.
  @discardableResult
  package func remove(_ marker: Marker) -> Bool {
    // unlink(2) only reads the C string, which lives for the call.
    unsafe unlink(path(marker)) == 0
  }

  package func takePermit() -> RestartPermit? {
    defer { remove(.permit) }
    let file = try? FileContents(path: path(.permit), bytesMax: 1024)
    return file.flatMap { RestartPermit(text: $0.text) }
  }
}
