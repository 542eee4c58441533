import Glibc

/// The absolute path without symbolic links. Nil if realpath(3) fails for any reason, such as a
/// missing file, a directory that this user cannot enter, or a loop of links.
package func resolvedPath(_ path: String) -> String? {
  // realpath(3) allocates the result, which is copied before it is freed.
  guard let resolved = unsafe realpath(path, nil) else { return nil }
  defer { unsafe free(resolved) }
  return unsafe String(cString: resolved)
}

/// Whether `path` is a directory; false for a link to a directory.
package func isDirectory(_ path: String) -> Bool {
  var status = stat()
  // lstat(2) fills `status` if it returns 0.
  return unsafe lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
}

/// Whether the last name of the path is a symbolic link, even one that leads nowhere.
package func isLink(_ path: String) -> Bool { symbolicLinkText(at: path) != nil }

/// The path that a symbolic link holds; nil if `path` is not a link, or cannot be read.
///
/// - Parameter directory: where a relative path begins.
func symbolicLinkText(at path: String, in directory: Int32 = AT_FDCWD) -> String? {
  var buffer = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
  // readlinkat(2) does not write the array's last byte, so the text ends with a NUL.
  let count = unsafe readlinkat(directory, path, &buffer, buffer.count - 1)
  return count > 0 ? String(untilNUL: buffer) : nil
}

/// The names in a path, without `.`.
package func pathNames(in path: String) -> [String] {
  let names = path.utf8.split(separator: UInt8(ascii: "/"))
  return names.map { String(decoding: $0, as: UTF8.self) }.filter { $0 != "." }
}

/// Whether a user who is only in `group`, and owns nothing on the absolute `path`, can read that
/// file or directory. This checks the modes, and ignores ACLs.
package func isReadable(_ path: String, byGroup group: String) -> Bool {
  let groupID = groupID(of: group)
  func allows(_ path: String, group groupBit: mode_t, others othersBit: mode_t) -> Bool {
    var status = stat()
    // stat(2) fills `status` if it returns 0.
    guard unsafe stat(path, &status) == 0 else { return false }
    return status.st_mode & (status.st_gid == groupID ? groupBit : othersBit) != 0
  }
  let directories = path.indices.dropFirst().filter { path[$0] == "/" }.map { String(path[..<$0]) }
  return directories.allSatisfy { allows($0, group: S_IXGRP, others: S_IXOTH) }
    && allows(path, group: S_IRGRP, others: S_IROTH)
}

/// The ID of a group; nil if /etc/group has no such group.
package func groupID(of name: String) -> UInt32? { Accounts.groups.id(of: name) }
