import Configuration
import Glibc
import Sys

/// The system calls behind `FileOperation`. Each `unsafe` here passes C strings and local values,
/// which the kernel uses only during the call.
struct Disk {
  /// The largest file that the daemon reads is a CRL.
  private static let bytesMax = 64 << 20

  /// The group of the files that are for the service.
  let group: gid_t
  /// Whether each change waits for the disk, so that their order survives a power loss.
  var isDurable = true

  /// Nil if there is no such file.
  static func read(_ path: String) throws(CommandError) -> [UInt8]? {
    try contents(of: path, followsLink: true)?.copiedBytes
  }

  /// See `Host`. The mode counts too: root makes backups of files that others have written, and
  /// those are not private.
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
      throw CommandError(exitCode: .noInput, message: "\(redacted(path)): \(error)")
    }
  }

  /// Unlike `read`, this also takes a pipe, such as bash's `<(…)`.
  static func readStream(_ path: String) throws(CommandError) -> [UInt8] {
    var bytes: [UInt8] = []
    do throws(SystemError) {
      let file = FileDescriptor(
        owning: try systemCall("open") { unsafe open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY) })
      var buffer = [UInt8](repeating: 0, count: 64 << 10)
      while true {
        let count = try systemCall("read") {
          unsafe Glibc.read(file.rawValue, &buffer, buffer.count)
        }
        if count == 0 { return bytes }
        bytes += buffer[..<count]
        if bytes.count > bytesMax { throw SystemError("read", code: EFBIG) }
      }
    } catch {
      let reason = SystemError.text(of: error.code)
      throw CommandError(
        exitCode: .noInput, message: "\(redacted(path)): cannot be read: \(reason)")
    }
  }

  func perform(_ operation: FileOperation) throws(CommandError) {
    let path =
      switch operation {
      case .create(let path, _), .link(_, to: let path), .rename(_, to: let path),
        .remove(let path):
        path
      }
    let directory = parentDirectory(of: path)
    do throws(SystemError) {
      switch operation {
      case .create(_, let content):
        try unlinkIfPresent(path)
        try create(path, content)
      case .link(let original, _):
        try unlinkIfPresent(path)
        try linkOrCopy(original, to: path)
      case .rename(let original, _):
        _ = try systemCall("rename") { unsafe rename(original, path) }
      case .remove:
        try unlinkIfPresent(path)
        // This fails unless the directory is empty.
        if directory.hasSuffix(".d") { unsafe rmdir(directory) }
      }
      try synchronize(directory)
    } catch {
      throw CommandError(exitCode: .osError, message: "\(redacted(path)): \(error)")
    }
  }

  /// `fs.protected_hardlinks` forbids a link to another user's file that the caller cannot write.
  private func linkOrCopy(_ original: String, to path: String) throws(SystemError) {
    do {
      _ = try systemCall("link") { unsafe link(original, path) }
    } catch {
      guard error.code == EPERM, let bytes = try? Self.read(original) else { throw error }
      try create(path, FileContent(bytes: bytes, access: .like(original)))
    }
  }

  private func unlinkIfPresent(_ path: String) throws(SystemError) {
    // On a read-only file system, unlink(2) fails even for a file that is missing.
    var status = stat()
    if unsafe lstat(path, &status) != 0 { return }
    _ = try systemCall("unlink") { unsafe unlink(path) }
  }

  private func create(_ path: String, _ content: FileContent) throws(SystemError) {
    try createDirectory(parentDirectory(of: path))
    let flags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC
    let file = FileDescriptor(owning: try systemCall("open") { unsafe open(path, flags, 0o600) })
    try setAccess(content.access, of: file.rawValue)
    var rest = content.bytes[...]
    while !rest.isEmpty {
      let count = try systemCall("write") {
        unsafe rest.withUnsafeBytes { unsafe write(file.rawValue, $0.baseAddress, $0.count) }
      }
      rest = rest.dropFirst(count)
    }
    if isDurable { _ = try systemCall("fsync") { fsync(file.rawValue) } }
  }

  private func setAccess(_ access: FileContent.Access, of file: Int32) throws(SystemError) {
    var status = stat()
    _ = try systemCall("fstat") { unsafe fstat(file, &status) }
    switch access {
    case .root: status.st_mode = 0o600
    case .everyone: status.st_mode = 0o644
    case .service:
      status.st_mode = 0o640
      status.st_gid = group
    case .like(let model): _ = try systemCall("stat") { unsafe stat(model, &status) }
    }
    // Only root can give a file away.
    let owner = geteuid() == 0 ? status.st_uid : geteuid()
    _ = try systemCall("chown") { fchown(file, owner, status.st_gid) }
    _ = try systemCall("chmod") { fchmod(file, status.st_mode & 0o777) }
  }

  /// A directory that exists keeps its mode.
  private func createDirectory(_ path: String) throws(SystemError) {
    if resolvedPath(path) != nil { return }
    try createDirectory(parentDirectory(of: path))
    _ = try systemCall("mkdir") { unsafe mkdir(path, 0o755) }
    // Whatever the caller's umask is.
    _ = try systemCall("chmod") { unsafe chmod(path, 0o755) }
    try synchronize(parentDirectory(of: path))
  }

  private func synchronize(_ directory: String) throws(SystemError) {
    guard isDurable, resolvedPath(directory) != nil else { return }
    let file = FileDescriptor(
      owning: try systemCall("open") { unsafe open(directory, O_RDONLY | O_CLOEXEC) })
    _ = try systemCall("fsync") { fsync(file.rawValue) }
  }
}

extension FileContents {
  fileprivate var copiedBytes: [UInt8] {
    // The array is a copy, so no pointer outlives the call.
    withBytes { bytes in unsafe bytes.withUnsafeBytes { unsafe Array($0) } }
  }
}
