import Glibc

/// A regular file, read once and completely, so that all checks see the same content. It may be a
/// secret, so its bytes are wiped when the last reference is released.
@safe
package final class FileContents {
  package enum Failure: Error, Equatable, Sendable, CustomStringConvertible {
    /// A system call failed with this errno. `advice` has the cause of EACCES, and the remedy.
    case unreadable(Int32, advice: String? = nil)
    /// The path names a directory, a FIFO, a device or a socket, as `kind` says.
    case notRegular(kind: String)
    case tooLarge(bytesMax: Int)
    case untrustedLink(UntrustedLink)

    package var isMissing: Bool { self == .unreadable(ENOENT) }

    /// The text that a message puts after the path and a colon.
    package var description: String {
      switch self {
      case .unreadable(EACCES, let advice):
        "cannot be read: \(SystemError.text(of: EACCES)) for \(ProcessIdentity())"
          + (advice.map { ": \($0)" } ?? "")
      case .unreadable(let code, _): "cannot be read: \(SystemError.text(of: code))"
      case .notRegular(let kind): "is \(kind) and not a regular file"
      case .tooLarge(let bytesMax): "is too large: the limit is \(bytesMax) bytes"
      case .untrustedLink(let link): link.description
      }
    }
  }

  /// The file's permissions: the last nine bits of the mode in stat(2).
  package let mode: UInt32
  /// When the file was last written, in Unix time.
  package let modified: Int64
  package let owner: UInt32
  package let group: UInt32
  // Owned by this object alone: allocated in `init`, wiped and freed in `deinit`. The first `count`
  // bytes are initialized.
  private let storage: UnsafeMutablePointer<UInt8>
  package let count: Int

  /// Reads the whole file. Anything but a regular file is rejected at once, so a FIFO cannot block
  /// the caller.
  ///
  /// - Parameters:
  ///   - bytesMax: the maximum number of bytes that the file may have.
  ///   - followsLink: false if the path must not name a symbolic link (ELOOP).
  ///   - advises: whether an EACCES failure includes advice on giving this user read access.
  /// - Throws: a `Failure`. A file that grows during the read is `unreadable` with EAGAIN.
  package convenience init(
    path: String, bytesMax: Int, followsLink: Bool = true, advises: Bool = true
  ) throws(Failure) {
    let descriptor = try Self.open(path, followsLink: followsLink, advises: advises)
    try self.init(reading: descriptor, bytesMax: bytesMax)
  }

  /// Reads an open file, so that the caller can inspect the same file through the descriptor.
  ///
  /// - Parameter descriptor: newly opened, with nothing read from it yet.
  package init(reading descriptor: borrowing FileDescriptor, bytesMax: Int) throws(Failure) {
    var status = stat()
    // The descriptor is open, and fstat fills `status` if it returns 0.
    if unsafe fstat(descriptor.rawValue, &status) != 0 { throw .unreadable(errno) }
    if let kind = Self.kind(ofSpecial: status.st_mode) { throw .notRegular(kind: kind) }
    if status.st_size > bytesMax { throw .tooLarge(bytesMax: bytesMax) }
    // Allocate one extra byte, to notice if the file grows during the read. Files in /proc report a
    // size of 0, so an empty file gets room for up to 4 MiB.
    let capacity = (status.st_size > 0 ? Int(status.st_size) : min(bytesMax, 4 << 20)) + 1
    let storage = UnsafeMutablePointer<UInt8>.allocate(capacity: capacity)
    var count = 0
    var failure: Failure?
    while failure == nil {
      // read(2) writes at most as many bytes as the storage has left.
      let result = unsafe read(descriptor.rawValue, storage + count, capacity - count)
      let code = errno
      if result == 0 { break }
      if result > 0 {
        count += result
        if count == capacity { failure = .unreadable(EAGAIN) }
      } else if code != EINTR {
        failure = .unreadable(code)
      }
    }
    if let failure {
      unsafe explicit_bzero(storage, count)
      unsafe storage.deallocate()
      throw failure
    }
    unsafe self.storage = unsafe storage
    self.count = count
    mode = status.st_mode & 0o777
    modified = Int64(status.st_mtim.tv_sec)
    owner = status.st_uid
    group = status.st_gid
  }

  package static func open(_ path: String, followsLink: Bool, advises: Bool) throws(Failure)
    -> FileDescriptor
  {
    // Without O_NONBLOCK, opening a FIFO would block until another process writes to it.
    let flags = O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY | (followsLink ? 0 : O_NOFOLLOW)
    do { return try LinkGuard.open(path, flags: flags) } catch {
      guard advises, error == .unreadable(EACCES) else { throw error }
      throw .unreadable(EACCES, advice: permissionAdvice(for: path))
    }
  }

  /// Wraps bytes that the caller has already read, as if from a file of this user with mode 0600.
  package init(bytes: [UInt8], bytesMax: Int) throws(Failure) {
    if bytes.count > bytesMax { throw .tooLarge(bytesMax: bytesMax) }
    // The storage has room for all bytes, which are copied into it.
    unsafe storage = .allocate(capacity: bytes.count + 1)
    unsafe storage.initialize(from: bytes, count: bytes.count)
    count = bytes.count
    mode = 0o600
    modified = 0
    owner = geteuid()
    group = getegid()
  }

  package var isOwn: Bool { owner == geteuid() }

  deinit {
    unsafe explicit_bzero(storage, count)
    unsafe storage.deallocate()
  }

  /// Whether `path` exists but is not a regular file. This does not open the file.
  package static func isSpecial(_ path: String) -> Bool {
    var status = stat()
    // stat(2) fills `status` if it returns 0.
    return unsafe stat(path, &status) == 0 && kind(ofSpecial: status.st_mode) != nil
  }

  /// The name for a file that is not regular, by its mode in stat(2); nil for a regular file.
  static func kind(ofSpecial mode: mode_t) -> String? {
    switch mode & S_IFMT {
    case S_IFREG: nil
    case S_IFDIR: "a directory"
    case S_IFIFO: "a FIFO"
    case S_IFSOCK: "a socket"
    case S_IFCHR, S_IFBLK: "a device"
    default: "a special file"
    }
  }

  package func withBytes<Result, Failure: Error>(
    _ body: (Span<UInt8>) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    // The storage is initialized up to `count`, and lives as long as this object.
    let bytes = unsafe UnsafeBufferPointer(start: storage, count: count)
    return try body(unsafe Span(_unsafeElements: bytes))
  }
}

/// Replaces the file at `path`, or creates it. Only this user can read the new file (mode 0600).
///
/// Readers see either the old file or the whole new one. If several processes replace the file at
/// once, the last one wins. After a power failure the file may be lost or empty, because nothing
/// waits for the disk (fsync(2)).
///
/// - Throws: the error of the call that failed. The old file is then still there.
package func replaceFile(at path: String, with bytes: Span<UInt8>) throws(SystemError) {
  var name = Array("\(path).XXXXXX".utf8CString)
  // mkstemp(3) replaces the last six characters of the array, and creates a file of that name.
  let fd = unsafe mkstemp(&name)
  if fd < 0 { throw SystemError("open", code: errno) }
  let descriptor = FileDescriptor(owning: fd)
  do throws(SystemError) {
    try writeAll(bytes, to: descriptor)
    _ = try systemCall("rename") { unsafe rename(name, path) }
  } catch {
    unsafe unlink(name)
    throw error
  }
}

/// Gives an existing file new content. Unlike `replaceFile`, it needs no new inode, and usually no
/// new block, so it works on a full disk. A reader may see a mix of both contents.
package func overwriteFile(at path: String, with bytes: Span<UInt8>) throws(SystemError) {
  // open(2) only reads the string. O_TRUNC is left out, because it would free the disk blocks that
  // the write needs.
  let flags = O_WRONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY
  let descriptor = FileDescriptor(owning: try systemCall("open") { unsafe open(path, flags) })
  try writeAll(bytes, to: descriptor)
  let length = off_t(bytes.count)
  _ = try systemCall("ftruncate") { ftruncate(descriptor.rawValue, length) }
}

package func writeAll(_ bytes: Span<UInt8>, to descriptor: borrowing FileDescriptor)
  throws(SystemError)
{
  let fd = descriptor.rawValue
  var rest = bytes
  while !rest.isEmpty {
    // write(2) reads the bytes of the span, which outlives the call.
    let count = try systemCall("write") {
      unsafe rest.withUnsafeBytes { unsafe write(fd, $0.baseAddress, $0.count) }
    }
    rest = rest.extracting(droppingFirst: count)
  }
}
