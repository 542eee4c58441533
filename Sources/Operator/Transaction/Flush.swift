import Configuration
import Sys

/// Writes to the disk what the new settings need, and other programs have written. Otherwise a power
/// loss soon after the commit could leave a service that cannot start, and no journal to undo.
///
/// A failure is only a warning: the service runs, and the kernel writes everything soon anyway.
struct Flush {
  let host: any Host

  /// Also the targets of links, and every directory on the way to either, since each may be new.
  func files(_ paths: [String]) {
    var flushed: Set<String> = []
    for start in paths + paths.compactMap(host.resolvedPath) {
      var path = start
      while flushed.insert(path).inserted {
        flush(.file, at: path)
        path = parentDirectory(of: path)
      }
    }
  }

  /// systemctl does not flush the links that enable a unit. This flushes their whole file system,
  /// which may have Vault's data too, so it is only for a run that has changed such links.
  func unitLinks() { flush(.fileSystem, at: host.layout.unitDirectory) }

  private func flush(_ scope: FlushScope, at path: String) {
    do { try host.flush(scope, at: path) } catch {
      host.complain("warning: this may not survive a power loss yet; run sync: \(error)")
    }
  }
}
