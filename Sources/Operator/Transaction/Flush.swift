import Configuration
import Sys

/// Flushes to disk the files that the new settings need but that other programs wrote. Otherwise a
/// power loss soon after the commit could lose such a file. The service could then not start, and
/// it would be too late for a rollback.
///
/// A failed flush is only a warning, because the service runs and the kernel soon writes the files
/// anyway.
struct Flush {
  let host: any Host

  /// Flushes the files, their link targets, and all their parent directories, since any of these
  /// may be new.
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

  /// Flushes the symbolic links that enable units, because systemctl does not. This flushes their
  /// whole file system, which may also hold Vault's data, so call it only if the links have
  /// changed.
  func unitLinks() { flush(.fileSystem, at: host.layout.unitDirectory) }

  private func flush(_ scope: FlushScope, at path: String) {
    do { try host.flush(scope, at: path) } catch {
      host.complain("warning: this may not survive a power loss yet; run sync: \(error)")
    }
  }
}
