import Glibc

/// Who, beside root, decides what the file at a path contains. It sees each directory on the way.
///
/// Owners and modes do not count below a closed directory of root's, such as /root: files that were
/// unpacked or copied there often keep an owner who cannot reach them.
struct RootsPath {
  private var writers = FileWriters()
  /// 1 in the first closed directory, 2 in its subdirectories, and so on; 0 outside.
  private var closedDepth = 0

  /// - Parameters:
  ///   - name: `/` at the start, and after an absolute link.
  ///   - isClosed: nobody but the owner and group 0 may enter the directory.
  mutating func enter(_ name: String, owner: UInt32, mode: UInt32, isClosed: Bool) {
    if name == "/" { closedDepth = 0 }
    if name == ".." {
      // The walk has been through the parent.
      closedDepth = max(0, closedDepth - 1)
    } else if closedDepth > 0 {
      closedDepth += 1
    } else {
      writers.add(FileWriters(owner: owner, mode: mode))
      if isClosed, owner == 0 { closedDepth = 1 }
    }
  }

  /// For a file in the last directory.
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

  /// Root alone.
  package init() {}

  /// Of one file or directory.
  package init(owner: UInt32, mode: UInt32) {
    if owner != 0 { owners = [owner] }
    includesGroupOrEveryone = mode & (S_IWGRP | S_IWOTH) != 0
  }

  package mutating func add(_ other: FileWriters) {
    owners.formUnion(other.owners)
    if other.includesGroupOrEveryone { includesGroupOrEveryone = true }
  }

  /// - Parameter isTrusted: is asked of each owner but root.
  package func areAll(_ isTrusted: (_ user: UInt32) -> Bool) -> Bool {
    !includesGroupOrEveryone && owners.allSatisfy(isTrusted)
  }
}
