import CLinux
import Glibc

/// Reports changes in directories: files that are written, renamed or replaced (inotify(7)).
package final class DirectoryWatch: Sendable {
  private let descriptor: FileDescriptor

  /// - Throws: the error of inotify_init1(2) if the user or the process has reached a limit.
  package init() throws(SystemError) {
    let fd = try systemCall("inotify_init1") {
      inotify_init1(Int32(IN_NONBLOCK | IN_CLOEXEC))
    }
    descriptor = FileDescriptor(owning: fd)
  }

  /// Borrowed, for a poller.
  package var fileDescriptor: Int32 { descriptor.rawValue }

  /// Starts to watch a directory. A second call for the same directory changes nothing.
  ///
  /// - Returns: false if it cannot be watched: it does not exist, or the user has no watches left.
  package func add(_ directory: String) -> Bool {
    let events = UInt32(
      IN_CLOSE_WRITE | IN_MOVED_TO | IN_CREATE | IN_DELETE | IN_ATTRIB | IN_ONLYDIR)
    // The C string is valid during the call.
    return unsafe inotify_add_watch(descriptor.rawValue, directory, events) >= 0
  }

  /// Discards the reported events. The owner checks the files themselves.
  package func clear() {
    var events = [UInt8](repeating: 0, count: 4096)
    // Each read writes at most `events.count` bytes into the array. EAGAIN ends the loop.
    while unsafe read(descriptor.rawValue, &events, events.count) > 0 {}
  }
}

/// The directories to watch for changes of a file: its own, and that of every symbolic link on its
/// path, because any of these links may be replaced.
package func directories(of path: String) -> [String] {
  var found: [String] = []
  var path = path
  // The kernel follows no more than 40 links either (path_resolution(7)).
  for _ in 0..<40 {
    guard let link = firstLink(in: path) else { break }
    found.append(parentDirectory(of: link.path))
    path = link.resolved
  }
  found.append(parentDirectory(of: path))
  return found
}

/// Finds the first part of `path` that is a symbolic link. Returns it, and the path with the link
/// replaced by its target.
private func firstLink(in path: String) -> (path: String, resolved: String)? {
  let ends = path.indices.filter { path[$0] == "/" && $0 != path.startIndex } + [path.endIndex]
  for end in ends {
    let link = String(path[..<end])
    var target = [CChar](repeating: 0, count: Int(PATH_MAX))
    // readlink(2) writes at most `target.count` bytes. EINVAL means that this is not a link.
    let count = unsafe readlink(link, &target, target.count)
    guard count > 0 else { continue }
    let bytes = target[..<count].map(UInt8.init(truncatingIfNeeded:))
    let text = String(decoding: bytes, as: UTF8.self)
    let start = text.hasPrefix("/") ? "" : parentDirectory(of: link) + "/"
    return (link, start + text + path[end...])
  }
  return nil
}
