import Glibc

/// Collects who, besides root, can change the content of the file at a path. `PathWalk` reports
/// each directory on the path.
///
/// A directory is *closed* if root owns it and only root and group 0 may enter it, like /root.
/// Owners and modes below it are ignored, because other users cannot reach anything there. So a
/// file unpacked in /root is safe, even if it has kept its owner from the archive.
struct RootsPath {
  private var writers = FileWriters()
  /// How deep the walk is in a closed directory, such as /root: 1 in that directory, 2 in its
  /// subdirectories, and so on; 0 outside.
  private var closedDepth = 0

  /// - Parameters:
  ///   - name: `/` at the start, and after an absolute link.
  ///   - isClosed: nobody but the owner and group 0 may enter the directory.
  mutating func enter(_ name: String, owner: UInt32, mode: UInt32, isClosed: Bool) {
    if name == "/" { closedDepth = 0 }
    if name == ".." {
      // The parent's writers were handled when the walk first entered it.
      closedDepth = max(0, closedDepth - 1)
    } else if closedDepth > 0 {
      closedDepth += 1
    } else {
      writers.add(FileWriters(owner: owner, mode: mode))
      if isClosed, owner == 0 { closedDepth = 1 }
    }
  }

  /// The writers of a file in the directory that was entered last, including those of its path.
  func writers(ofFileOwnedBy owner: UInt32, mode: UInt32) -> FileWriters {
    var all = writers
    if closedDepth == 0 { all.add(FileWriters(owner: owner, mode: mode)) }
    return all
  }
}

/// Who, beside root, can change a file, or where its path leads.
package struct FileWriters: Equatable, Sendable {
  private var owners: Set<UInt32> = []
  private var includesGroupOrEveryone = false

  package init() {}

  package init(owner: UInt32, mode: UInt32) {
    if owner != 0 { owners = [owner] }
    includesGroupOrEveryone = mode & (S_IWGRP | S_IWOTH) != 0
  }

  package mutating func add(_ other: FileWriters) {
    owners.formUnion(other.owners)
    if other.includesGroupOrEveryone { includesGroupOrEveryone = true }
  }

  /// Whether every writer is root or a trusted user. False if a group or everyone may write.
  package func areAll(_ isTrusted: (_ user: UInt32) -> Bool) -> Bool {
    !includesGroupOrEveryone && owners.allSatisfy(isTrusted)
  }
}
