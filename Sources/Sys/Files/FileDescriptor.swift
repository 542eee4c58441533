import CLinux
import Glibc

/// An open descriptor with one owner. It closes when its owner releases it.
package struct FileDescriptor: ~Copyable, Sendable {
  package let rawValue: Int32

  /// Takes ownership of `rawValue`, which must be open and have no other owner.
  package init(owning rawValue: Int32) {
    precondition(rawValue >= 0, "a descriptor must not be negative")
    self.rawValue = rawValue
  }

  deinit {
    // Do not retry after an error. Linux has freed the descriptor anyway, and another thread may
    // have reused its number.
    _ = close(rawValue)
  }

  /// Returns when all pending changes of this file's whole file system are on the disk.
  package func synchronizeFileSystem() throws(SystemError) {
    _ = try systemCall("syncfs") { clinux_syncfs(rawValue) }
  }
}

/// The process's limits on open descriptors (getrlimit(2), RLIMIT_NOFILE).
extension FileDescriptor {
  /// How many descriptors the process can have after `raiseLimit`: its hard limit.
  package static var countMax: Int { Int(clamping: limit.rlim_max) }

  /// How many descriptors the process can have now: its soft limit.
  static var countMaxNow: Int { Int(clamping: limit.rlim_cur) }

  /// Raises the soft limit to the hard limit.
  package static func raiseLimit() throws(SystemError) {
    var limit = Self.limit
    guard limit.rlim_cur < limit.rlim_max else { return }
    limit.rlim_cur = limit.rlim_max
    // The kernel only reads the structure, and only during the call.
    _ = try systemCall("setrlimit") {
      unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    }
  }

  /// Grows the kernel's descriptor table to 65,536 entries, or to the soft limit if that is lower.
  ///
  /// Call it before the first thread starts. With several threads, each doubling of the table
  /// stalls a thread for about 10 ms (synchronize_rcu in the kernel), and the first burst of
  /// connections needs eight doublings.
  package static func growTable() {
    // If this fails, the table grows when it has to.
    let copy = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, Int32(min(countMaxNow, 1 << 16) - 1))
    if copy >= 0 { close(copy) }
  }

  private static var limit: rlimit {
    var limit = rlimit()
    // The kernel writes nothing but the structure, and fills it if it returns 0.
    let isKnown = unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0
    // A sandbox may forbid getrlimit(2). 1,024 is the usual default.
    return isKnown ? limit : rlimit(rlim_cur: 1024, rlim_max: 1024)
  }
}
