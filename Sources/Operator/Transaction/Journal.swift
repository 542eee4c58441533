import Configuration
import FoundationEssentials
import Sys

/// What a transaction needs to undo itself, also in a later process.
///
/// This is a stored format: JSON, in `/etc/vault-redirector/transaction.PHASE`.
///
/// - `version`: 1.
/// - `files`: each with `path`, and the SHA-256 `old` and `new`, absent where there is no file.
/// - `service`: the units that were `enabled` and `started`, the invocation ID of the `process`,
///   and whether the change `reopensSockets` or `replacesUnit`. It is absent for a renewal.
struct Journal: Codable, Equatable {
  /// The journal's file is named for its phase, so that one rename(2) changes the phase.
  enum Phase: String {
    /// Only the staged files exist, or the transaction has ended. Removing them is all that is left.
    case staged
    /// The host may be anywhere between the old and the new state.
    case applying

    func path(in layout: Layout) -> String { "\(layout.directory)/transaction.\(rawValue)" }

    /// Nil if the host has no journal.
    static func present(on host: any Host) -> Phase? {
      [.applying, .staged].first { host.exists($0.path(in: host.layout)) }
    }
  }

  struct File: Codable, Equatable {
    let path: String
    /// The SHA-256 before and after the transaction; nil where the file does not exist.
    let old: String?
    let new: String?

    /// systemd ignores the staged and the saved file, like every name that ends with a tilde.
    static func stagedPath(of path: String) -> String { path + ".new~" }
    var stagedPath: String { Self.stagedPath(of: path) }
    var savedPath: String { path + ".old~" }
  }

  private(set) var version = 1
  let files: [File]
  /// The way back; nil if the transaction leaves systemd alone.
  let service: ServiceTransition?

  /// Whether it names no unit, and only files that are directly in this directory.
  func isConfined(to directory: String) -> Bool {
    service == nil
      && files.allSatisfy { file in
        let isName = !["", ".", ".."].contains(fileName(of: file.path))
        // The kernel reads a path only up to a NUL.
        return isName && !file.path.utf8.contains(0) && parentDirectory(of: file.path) == directory
      }
  }

  /// Nil if the file is damaged, or a later release's.
  static func decode(_ bytes: [UInt8]) -> Journal? {
    let journal = try? JSONDecoder().decode(Journal.self, from: Data(bytes))
    return journal?.version == 1 ? journal : nil
  }
}
