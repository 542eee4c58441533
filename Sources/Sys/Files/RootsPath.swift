import Glibc

/// Whether root alone decides what the file at a path contains. It sees each directory on the way.
///
/// Owners and modes do not count below a closed directory of root's, such as /root: files that were
/// unpacked or copied there often keep an owner who cannot reach them.
struct RootsPath {
  private var hasOtherWriter = false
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
    } else if Self.othersMayWrite(owner: owner, mode: mode) {
      hasOtherWriter = true
    } else if isClosed {
      closedDepth = 1
    }
  }

  /// For a file in the last directory.
  func protectsFile(owner: UInt32, mode: UInt32) -> Bool {
    if hasOtherWriter { return false }
    return closedDepth > 0 || !Self.othersMayWrite(owner: owner, mode: mode)
  }

  private static func othersMayWrite(owner: UInt32, mode: UInt32) -> Bool {
    owner != 0 || mode & (S_IWGRP | S_IWOTH) != 0
  }
}
