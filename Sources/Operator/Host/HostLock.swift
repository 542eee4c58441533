import Glibc
import Sys

/// The lock that a command holds while it changes the host. The packages create its file at boot,
/// through tmpfiles.d(5).
///
/// The install command can take the lock even where /run is read-only, or as a non-root member of
/// `Layout.group`, because flock(2) needs only read access. The cost is that any member of that
/// group can delay a command by holding the lock. Other users cannot open the file.
struct HostLock: ~Copyable {
  static let path = "/run/vault-redirector.lock"
  private static let mode: mode_t = 0o640

  private let file: FileDescriptor

  /// Opens the lock file without locking it.
  ///
  /// - Parameter group: The group to give the lock file. If nil, a missing file is not created.
  init(creatingFor group: gid_t?) throws(SystemError) {
    let flags = O_RDONLY | O_CLOEXEC | (group == nil ? 0 : O_CREAT)
    // open(2) only reads the string.
    file = FileDescriptor(owning: try systemCall("open") { unsafe open(Self.path, flags, 0o600) })
    // Ignore errors: these calls fail if the caller does not own the file, or /run is read-only.
    if let group, fchown(file.rawValue, 0, group) == 0 { fchmod(file.rawValue, Self.mode) }
  }

  /// - Returns: False if the lock is held through another file descriptor.
  func tryLock() -> Bool { flock(file.rawValue, LOCK_EX | LOCK_NB) == 0 }

  func lock() throws(SystemError) { _ = try systemCall("flock") { flock(file.rawValue, LOCK_EX) } }
}
