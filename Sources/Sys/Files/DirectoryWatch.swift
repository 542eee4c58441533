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

  /// The descriptor for a poller. Do not close it.
  package var fileDescriptor: Int32 { descriptor.rawValue }

  /// Starts to watch a directory. A second call for the same directory changes nothing.
  ///
  /// - Returns: false if the directory cannot be watched, as when it is missing or unreadable, or
  ///   the user has no watches left.
  package func add(_ directory: String) -> Bool {
    let events = UInt32(
      IN_CLOSE_WRITE | IN_MOVED_TO | IN_CREATE | IN_DELETE | IN_ATTRIB | IN_ONLYDIR)
    // The C string is valid during the call.
    return unsafe inotify_add_watch(descriptor.rawValue, directory, events) >= 0
  }

  /// Discards the pending events. The caller must check the files to learn what has changed.
  package func clear() {
    var events = [UInt8](repeating: 0, count: 4096)
    // Each read writes at most `events.count` bytes into the array. EAGAIN ends the loop.
    while unsafe read(descriptor.rawValue, &events, events.count) > 0 {}
  }
}

/// The directories to watch for changes of a file. The file's own directory comes last. Before it
/// comes the directory of each symbolic link on the path, because a link may be replaced.
package func directories(of path: String) -> [String] {
  var found: [String] = []
  var walk = LinkWalk(path)
  var reached = isAbsolute(path) ? "" : "."
  while let name = walk.next() {
    let directory = reached
    reached += "/" + name
    guard let target = symbolicLinkText(at: reached), walk.follow(target) else { continue }
    found.append(parentDirectory(of: reached))
    reached = isAbsolute(target) ? "" : directory
  }
  return found + [parentDirectory(of: reached)]
}
