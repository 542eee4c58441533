import CLinux
import Glibc

/// A file's access ACL (acl(5)), as the kernel stores it. If a file has an ACL, the group bits of
/// its mode are only an upper limit (the *mask*). The group's real permissions are in the ACL.
package struct ACL: Equatable, Sendable {
  /// The kernel's `XATTR_SIZE_MAX`.
  private static let bytesMax = 64 << 10
  /// `ACL_GROUP_OBJ`.
  private static let owningGroupTag: UInt8 = 4

  /// The stored layout: a 4-byte version, and then the entries. Each entry has a tag (2 bytes),
  /// permissions (2) and an ID (4), all little-endian.
  private var bytes: [UInt8]

  /// Reads the file's ACL; nil if the file has none, or its file system does not support ACLs.
  package init?(of file: borrowing FileDescriptor) throws(SystemError) {
    var buffer = [UInt8](repeating: 0, count: Self.bytesMax)
    // The kernel writes at most as many bytes as the array has.
    let count = unsafe clinux_get_acl(file.rawValue, &buffer, buffer.count)
    let code = errno
    if count < 0 {
      if code == ENODATA || code == EOPNOTSUPP { return nil }
      throw SystemError("fgetxattr", code: code)
    }
    bytes = Array(buffer[..<count])
  }

  /// The index in `bytes` of the owning group's permissions; nil if that entry is missing.
  private var owningGroupIndex: Int? {
    let entries = stride(from: 4, to: bytes.count - 7, by: 8)
    return entries.first { bytes[$0] == Self.owningGroupTag }.map { $0 + 2 }
  }

  /// The three permission bits of the file's own group, before the mask applies.
  package var owningGroupPermissions: UInt32 {
    owningGroupIndex.map { UInt32(bytes[$0] & 0o7) } ?? 0
  }

  package mutating func letOwningGroupRead() {
    if let owningGroupIndex { bytes[owningGroupIndex] |= 0o4 }
  }

  package func apply(to file: borrowing FileDescriptor) throws(SystemError) {
    let descriptor = file.rawValue
    // The kernel only reads the array, and only during the call.
    _ = try systemCall("fsetxattr") { unsafe clinux_set_acl(descriptor, bytes, bytes.count) }
  }

  /// Removes the file's ACL, if any. Even a new file can have one, from its directory's default
  /// ACL.
  package static func remove(from file: borrowing FileDescriptor) throws(SystemError) {
    guard try ACL(of: file) != nil else { return }
    let descriptor = file.rawValue
    _ = try systemCall("fremovexattr") { clinux_remove_acl(descriptor) }
  }
}
