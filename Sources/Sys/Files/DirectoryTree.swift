import Glibc

/// The paths of all files in and below a directory. A file with several links is listed once. Links
/// to directories are not followed, and subdirectories that cannot be read are listed as files.
///
/// - Throws: the error of opendir(3), or E2BIG above `entriesMax` directory entries.
package func files(below root: String, entriesMax: Int) throws(SystemError) -> [String] {
  var pending = try entries(of: root, countMax: entriesMax)
  var found = [String]()
  var seen: Set<[UInt]> = []
  var index = 0
  while index < pending.count {
    if pending.count > entriesMax { throw SystemError("readdir", code: E2BIG) }
    let path = pending[index]
    index += 1
    // stat(2) fills this if it returns 0.
    var status = stat()
    if isDirectory(path) {
      do { pending += try entries(of: path, countMax: entriesMax) } catch { found.append(path) }
    } else if unsafe stat(path, &status) != 0 {
      found.append(path)
    } else if status.st_mode & S_IFMT != S_IFDIR,
      seen.insert([UInt(status.st_dev), UInt(status.st_ino)]).inserted
    {
      found.append(path)
    }
  }
  return found
}

/// The sorted paths of a directory's entries. It stops at `countMax` + 1 entries, so the caller can
/// tell that there are too many.
package func entries(of path: String, countMax: Int) throws(SystemError) -> [String] {
  // The stream is used only here, and closed at the end.
  guard let directory = unsafe opendir(path) else { throw SystemError("opendir", code: errno) }
  defer { unsafe closedir(directory) }
  var paths: [String] = []
  while paths.count <= countMax, let entry = unsafe readdir(directory) {
    // The name ends with NUL within the entry, which is valid until the next call.
    let name = unsafe withUnsafePointer(to: &entry.pointee.d_name) { pointer in
      unsafe String(cString: UnsafeRawPointer(pointer).assumingMemoryBound(to: CChar.self))
    }
    if name != ".", name != ".." { paths.append("\(path)/\(name)") }
  }
  return paths.sorted()
}
