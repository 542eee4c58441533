import Glibc
import Sys

/// The lock that a command holds while it changes the host.
///
/// flock(2) needs only a readable file, so a renewal can take the lock where /run is read-only, or as
/// a member of the service's group. No other user can open the file and keep a renewal waiting. The
/// packages create the file at boot, through tmpfiles.d(5).
///
/// A member of that group can also hold the lock, and so delay the setup command or a renewal.
struct HostLock: ~Copyable {
  static let path = "/run/vault-redirector.lock"
  private static let mode: mode_t = 0o640

  private let file: FileDescriptor

  /// Opens the file without locking it.
  ///
  /// - Parameter group: the service's group, for a file that is missing; nil not to create the file.
  init(creatingFor group: gid_t?) throws(SystemError) {
    let flags = O_RDONLY | O_CLOEXEC | (group == nil ? 0 : O_CREAT)
    // open(2) only reads the string.
    file = FileDescriptor(owning: try systemCall("open") { unsafe open(Self.path, flags, 0o600) })
    // Both calls fail for a caller who does not own the file, or cannot write to /run.
    if let group, fchown(file.rawValue, 0, group) == 0 { fchmod(file.rawValue, Self.mode) }
  }

  /// - Returns: false if another open file has the lock.
  func tryLock() -> Bool { flock(file.rawValue, LOCK_EX | LOCK_NB) == 0 }

  func lock() throws(SystemError) { _ = try systemCall("flock") { flock(file.rawValue, LOCK_EX) } }
}
