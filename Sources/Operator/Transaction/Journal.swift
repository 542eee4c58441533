import Configuration
import FoundationEssentials
import Sys

/// The record from which a transaction is rolled back, by the same process or a later one.
///
/// This is a stored format: JSON, in `/etc/vault-redirector/transaction.PHASE`.
///
/// - `version`: 1.
/// - `files`: each has a `path`, and the SHA-256 of its `old` and `new` content. A checksum is
///   absent if the file does not exist in that state.
/// - `service`: the units that were `enabled` and `started`, the invocation ID of the `process`,
///   and whether the change `reopensSockets` or `replacesUnit`. It is absent if the transaction
///   changes only files.
struct Journal: Codable, Equatable {
  /// How far the transaction has got. The phase is part of the journal's file name, so one
  /// rename(2) changes it atomically.
  enum Phase: String {
    /// The transaction has not yet replaced a file, or it has ended. A recovery only needs to
    /// remove the temporary files.
    case staged
    /// The host may be anywhere between the old and the new state. A recovery must roll back.
    case applying

    func path(in layout: Layout) -> String { "\(layout.directory)/transaction.\(rawValue)" }

    /// The phase of the host's journal, or nil if there is no journal.
    static func present(on host: any Host) -> Phase? {
      [.applying, .staged].first { host.exists($0.path(in: host.layout)) }
    }
  }

  struct File: Codable, Equatable {
    let path: String
    /// The file's SHA-256 before and after the transaction. Nil means that the file does not exist
    /// then.
    let old: String?
    let new: String?

    /// The new content is staged as `FILE.new~`, and the old content is saved as `FILE.old~`.
    /// systemd ignores names that end with a tilde.
    static func stagedPath(of path: String) -> String { path + ".new~" }
    var stagedPath: String { Self.stagedPath(of: path) }
    var savedPath: String { path + ".old~" }
  }

  private(set) var version = 1
  let files: [File]
  /// The transition back to the units' old state. Nil if the transaction leaves systemd alone.
  let service: ServiceTransition?

  /// Whether the journal names no unit, and all its files are directly in `directory`.
  func isConfined(to directory: String) -> Bool {
    service == nil
      && files.allSatisfy { file in
        let isName = !["", ".", ".."].contains(fileName(of: file.path))
        // Reject a path with a NUL. The kernel would cut the path there, and use an unchecked path.
        return isName && !file.path.utf8.contains(0) && parentDirectory(of: file.path) == directory
      }
  }

  /// Returns nil if the journal is damaged, or has another version of the format.
  static func decode(_ bytes: [UInt8]) -> Journal? {
    let journal = try? JSONDecoder().decode(Journal.self, from: Data(bytes))
    return journal?.version == 1 ? journal : nil
  }
}
