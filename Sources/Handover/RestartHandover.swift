import Glibc
package import Sys

/// The marker files by which the unit's `ExecStop=` commands allow the daemon a quick restart.
/// There are three: `verified`, `request` and `permit`.
///
/// 1. If the setup command restarts the service with tested settings, it first writes `verified`.
/// 2. `check-restart`, as root, writes `request` if the unit is restarting and can start at once.
/// 3. `try-restart`, as the service's user, removes `verified` and `request`. It writes `permit`
///    only if it found `request`, and the next daemon would start and find a target. If it also
///    found `verified`, the permit allows changed settings (see `RestartPermit`).
/// 4. The daemon reads and removes `permit` when it gets the signal to stop.
///
/// Without a permit the daemon drains, so a failure at any step is safe.
///
/// The markers are in the unit's runtime directory. A boot discards them, so they are written
/// outside any transaction.
///
/// The files are named `restart-MARKER-ID`, where ID is systemd's invocation ID of the running
/// daemon. In an upgrade, the new release writes the markers for the old daemon, so the names are a
/// stored format.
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

  /// Returns nil unless this process runs in a unit with a `RuntimeDirectory=`.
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

  /// Returns whether the marker existed and was removed.
  @discardableResult
  package func remove(_ marker: Marker) -> Bool {
    // unlink(2) only reads the C string, which lives for the call.
    unsafe unlink(path(marker)) == 0
  }

  /// Reads and removes the permit. Nil if there is none, or it cannot be understood.
  package func takePermit() -> RestartPermit? {
    defer { remove(.permit) }
    let file = try? FileContents(path: path(.permit), bytesMax: 1024)
    return file.flatMap { RestartPermit(text: $0.text) }
  }
}
