import Configuration
import Glibc
import Sys

/// Reads and changes files for `LinuxHost`. Each `unsafe` here passes C strings and local values,
/// which the kernel uses only during the call.
///
/// Paths are opened through `LinkGuard`. A change then works relative to the open directory, so a
/// symbolic link that appears meanwhile cannot redirect it.
struct Disk {
  /// The size limit for a read. The largest file that the daemon reads, a CRL, must fit.
  private static let bytesMax = 64 << 20
  private static let directoryFlags = O_RDONLY | O_DIRECTORY | O_CLOEXEC

  /// The group that gets the files with `.service` or `.keyGroupOnly` access.
  let group: gid_t
  /// Whether each change calls fsync(2), so that changes reach the disk in order.
  var isDurable = true

  // MARK: Reading

  /// Reads a file, or the target of a symbolic link. Returns nil if it is missing.
  static func file(at path: String) throws(CommandError) -> ExistingFile? {
    if let file = try? regularFile(at: path) { return file }
    return try contents(of: path, followsLink: true).map { target in
      ExistingFile(bytes: target.copiedBytes, permissions: nil)
    }
  }

  private static func regularFile(at path: String) throws -> ExistingFile {
    let descriptor = try FileContents.open(path, followsLink: false, advises: false)
    let file = try FileContents(reading: descriptor, bytesMax: bytesMax)
    let permissions = Permissions(
      owner: file.owner, group: file.group, mode: file.mode, acl: try ACL(of: descriptor))
    return ExistingFile(bytes: file.copiedBytes, permissions: permissions)
  }

  /// See `Host.readCheckingOwner`. The owner alone does not prove who wrote the bytes, because a
  /// backup that root owns can contain another user's bytes. Such a backup does not get mode 600,
  /// so checking the mode rules it out.
  static func readCheckingOwner(_ path: String) throws(CommandError) -> (
    bytes: [UInt8], isTrusted: Bool
  )? {
    guard let file = try contents(of: path, followsLink: false) else { return nil }
    let isOwnerTrusted = file.owner == 0 || file.isOwn
    return (file.copiedBytes, isOwnerTrusted && file.mode == 0o600)
  }

  private static func contents(
    of path: String, followsLink: Bool
  ) throws(CommandError) -> FileContents? {
    do {
      return try FileContents(
        path: path, bytesMax: bytesMax, followsLink: followsLink, advises: false)
    } catch {
      if error.isMissing { return nil }
      throw CommandError(reading: path, error)
    }
  }

  static func readStream(_ path: String) throws(CommandError) -> [UInt8] {
    do throws(FileContents.Failure) {
      let file = try LinkGuard.open(path, flags: O_RDONLY | O_CLOEXEC | O_NOCTTY)
      var bytes: [UInt8] = []
      var buffer = [UInt8](repeating: 0, count: 64 << 10)
      while bytes.count <= bytesMax {
        let count = unsafe read(file.rawValue, &buffer, buffer.count)
        if count == 0 { return bytes }
        if count < 0, errno != EINTR { throw .unreadable(errno) }
        if count > 0 { bytes += buffer[..<count] }
      }
      throw .unreadable(EFBIG)
    } catch {
      throw CommandError(reading: path, error)
    }
  }

  // MARK: Changing

  func perform(_ operation: FileOperation) throws(CommandError) {
    let path = operation.path
    let parent = parentDirectory(of: path)
    if case .remove = operation, resolvedPath(parent) == nil { return }
    let directory = try openDirectory(parent)
    do throws(SystemError) {
      try perform(operation, in: directory.rawValue)
      try synchronize(directory.rawValue)
    } catch {
      throw CommandError(exitCode: .osError, message: "\(redacted(path)): \(error)")
    }
    // Remove a drop-in directory with its last file. rmdir(2) fails while other files remain.
    if case .remove = operation, parent.hasSuffix(".d") { unsafe rmdir(parent) }
  }

  private func perform(_ operation: FileOperation, in directory: Int32) throws(SystemError) {
    let name = fileName(of: operation.path)
    switch operation {
    case .create(_, let content):
      try unlinkIfPresent(name, in: directory)
      try create(name, in: directory, content)
    case .link(let original, _):
      try unlinkIfPresent(name, in: directory)
      try linkOrCopy(original, to: name, in: directory)
    case .rename(let original, _):
      _ = try systemCall("rename") {
        unsafe renameat(directory, fileName(of: original), directory, name)
      }
    case .remove:
      try unlinkIfPresent(name, in: directory)
    }
  }

  /// Makes a hard link, or a copy if the kernel forbids the link. `fs.protected_hardlinks` forbids
  /// linking to another user's file that the caller cannot write.
  private func linkOrCopy(_ original: String, to name: String, in directory: Int32)
    throws(SystemError)
  {
    do {
      _ = try systemCall("link") {
        unsafe linkat(directory, fileName(of: original), directory, name, 0)
      }
    } catch {
      guard error.code == EPERM, let file = try? Self.file(at: original) else { throw error }
      let access = file.permissions.map(FileContent.Access.exactly) ?? .keyGroupOnly
      try create(name, in: directory, FileContent(bytes: file.bytes, access: access))
    }
  }

  private func unlinkIfPresent(_ name: String, in directory: Int32) throws(SystemError) {
    // Check first, because on a read-only file system unlink(2) fails even for a missing file.
    var status = stat()
    if unsafe fstatat(directory, name, &status, AT_SYMLINK_NOFOLLOW) != 0 { return }
    _ = try systemCall("unlink") { unsafe unlinkat(directory, name, 0) }
  }

  private func create(_ name: String, in directory: Int32, _ content: FileContent)
    throws(SystemError)
  {
    let flags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC
    let file = FileDescriptor(
      owning: try systemCall("open") { unsafe openat(directory, name, flags, 0o600) })
    try setAccess(content.access, of: file)
    let bytes = content.bytes
    try writeAll(bytes.span, to: file)
    try synchronize(file.rawValue)
  }

  private func setAccess(_ access: FileContent.Access, of descriptor: borrowing FileDescriptor)
    throws(SystemError)
  {
    let file = descriptor.rawValue
    var status = stat()
    _ = try systemCall("fstat") { unsafe fstat(file, &status) }
    switch access {
    case .root: status.st_mode = 0o600
    case .everyone: status.st_mode = 0o644
    case .service, .keyGroupOnly:
      status.st_mode = 0o640
      status.st_gid = group
    case .exactly(let permissions):
      status.st_uid = permissions.owner
      status.st_gid = permissions.group
      status.st_mode = permissions.mode
    }
    _ = try systemCall("chown") { fchown(file, geteuid(), status.st_gid) }
    // Set the ACL before the mode. The new file has inherited its directory's ACL entries, which
    // its initial mode 600 disables. Setting the final mode first could briefly enable them.
    switch access {
    case .root, .everyone: break
    case .service:
      // An inherited ACL may deny the file's group (`g::-`), and chmod(2) cannot override that. So
      // let the group read in the ACL itself.
      var inherited = try ACL(of: descriptor)
      inherited?.letOwningGroupRead()
      try inherited?.apply(to: descriptor)
    case .keyGroupOnly: try ACL.remove(from: descriptor)
    case .exactly(let permissions):
      try ACL.remove(from: descriptor)
      try permissions.acl?.apply(to: descriptor)
    }
    _ = try systemCall("chmod") { fchmod(file, status.st_mode & 0o777) }
    // Only root can change the owner. Do that last, because chmod(2) on another user's file would
    // need CAP_FOWNER.
    guard geteuid() == 0 else { return }
    _ = try systemCall("chown") { fchown(file, status.st_uid, status.st_gid) }
  }

  /// Opens a directory, and creates it and its parents if necessary. An existing directory keeps
  /// its mode.
  private func openDirectory(_ path: String) throws(CommandError) -> FileDescriptor {
    do {
      return try LinkGuard.open(path, flags: Self.directoryFlags, isForChange: true)
    } catch {
      guard error.isMissing else { throw CommandError(reading: path, error, otherwise: .osError) }
    }
    let parent = try openDirectory(parentDirectory(of: path))
    let name = fileName(of: path)
    do throws(SystemError) {
      _ = try systemCall("mkdir") { unsafe mkdirat(parent.rawValue, name, 0o755) }
      let directory = FileDescriptor(
        owning: try systemCall("open") {
          unsafe openat(parent.rawValue, name, Self.directoryFlags | O_NOFOLLOW)
        })
      // Set the mode again, because mkdir(2) applies the caller's umask.
      _ = try systemCall("chmod") { fchmod(directory.rawValue, 0o755) }
      try synchronize(parent.rawValue)
      return directory
    } catch {
      throw CommandError(exitCode: .osError, message: "\(redacted(path)): \(error)")
    }
  }

  // MARK: Flushing

  private func synchronize(_ file: Int32) throws(SystemError) {
    if isDurable { _ = try systemCall("fsync") { fsync(file) } }
  }

  static func flush(_ scope: FlushScope, at path: String) throws(CommandError) {
    let file = try openToFlush(path)
    do throws(SystemError) {
      switch scope {
      case .file: _ = try systemCall("fsync") { fsync(file.rawValue) }
      case .fileSystem: try file.synchronizeFileSystem()
      }
    } catch {
      // Ignore the errors that a read-only image returns, since it has nothing to flush.
      if error.code == EINVAL || error.code == EROFS { return }
      throw CommandError(exitCode: .osError, message: "\(redacted(path)): \(error)")
    }
  }

  private static func openToFlush(_ path: String) throws(CommandError) -> FileDescriptor {
    do {
      return try LinkGuard.open(path, flags: O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)
    } catch {
      throw CommandError(reading: path, error)
    }
  }
}

extension CommandError {
  fileprivate init(
    reading path: String, _ failure: FileContents.Failure, otherwise exitCode: ExitCode = .noInput
  ) {
    var exitCode = exitCode
    if case .untrustedLink = failure { exitCode = .configuration }
    self.init(exitCode: exitCode, message: "\(redacted(path)): \(failure)")
  }
}
