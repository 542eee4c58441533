import CLinux
import Glibc

/// The address of a Unix socket (unix(7)): a path, or `@` and a name in the abstract namespace.
package struct UnixAddress: Hashable, Sendable, CustomStringConvertible {
  package let description: String
  /// The address in the kernel's form: a name in the abstract namespace begins with a null byte.
  private let bytes: [UInt8]

  /// Parses `/path` or `@name` of at most 107 bytes, the kernel's limit; nil for anything else.
  package init?(_ text: some StringProtocol) {
    let isAbstract = text.hasPrefix("@")
    guard isAbstract || text.hasPrefix("/"), (2..<Self.bytesMax).contains(text.utf8.count) else {
      return nil
    }
    description = String(text)
    bytes = isAbstract ? [0] + Array(text.utf8.dropFirst()) : Array(text.utf8)
  }

  /// The size of `sun_path`, including a path's terminating NUL.
  private static let bytesMax = MemoryLayout.size(ofValue: sockaddr_un().sun_path)

  /// The path; nil for a name in the abstract namespace.
  fileprivate var path: String? { bytes.first == 0 ? nil : description }

  /// Checks whether a process of this user could listen here, without changing any file. An
  /// existing socket is not an error, because it may belong to the process being replaced.
  ///
  /// - Throws: EADDRINUSE if the path is a file but not a socket, or the error of access(2) if the
  ///   directory is not writable.
  package func check() throws(SystemError) {
    guard let path, SocketFile(path: path) == nil, let slash = path.utf8.lastIndex(of: 0x2F) else {
      return
    }
    var status = stat()
    // Both calls use their pointers only until they return.
    if unsafe lstat(path, &status) == 0 { throw SystemError("bind", code: EADDRINUSE) }
    _ = try systemCall("access") { unsafe access("\(path[..<slash])/", W_OK | X_OK) }
  }

  func withSockaddr<Result>(
    _ body: (UnsafePointer<sockaddr>, socklen_t) throws(SystemError) -> Result
  ) throws(SystemError) -> Result {
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    // `init` has checked that `bytes` fits into `sun_path`.
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: bytes) }
    let length = socklen_t(MemoryLayout<sockaddr_un>.size - Self.bytesMax + bytes.count)
    return unsafe try withUnsafePointer(to: &address) { (pointer) throws(SystemError) in
      // For AF_UNIX, system calls take a sockaddr_un of this length, and `body` only reads it.
      unsafe try pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        (pointer) throws(SystemError) in
        unsafe try body(pointer, length)
      }
    }
  }
}

extension ListeningSocket {
  /// Listens on a Unix socket. The owner and the group of its file may connect (mode 0660). `stop`
  /// removes the file.
  ///
  /// - Throws: EADDRINUSE if a process listens there, or if the path has another kind of file. A
  ///   socket on which nobody listens is replaced.
  package convenience init(binding address: UnixAddress, backlog: Int32) throws(SystemError) {
    let descriptor = try Self.bind(address)
    let file = address.path.flatMap { SocketFile(path: $0) }
    do throws(SystemError) {
      // Nobody can connect before listen(2), so the file's initial mode does no harm.
      if let file { _ = try systemCall("chmod") { unsafe chmod(file.path, 0o660) } }
      _ = try systemCall("listen") { listen(descriptor.rawValue, backlog) }
    } catch {
      file?.remove()
      throw error
    }
    self.init(descriptor, at: file)
  }

  /// A bound socket that does not listen yet. A stale socket file is replaced.
  private static func bind(_ address: UnixAddress) throws(SystemError) -> FileDescriptor {
    let descriptor = try unixSocket()
    do throws(SystemError) {
      try bind(descriptor.rawValue, to: address)
    } catch {
      guard error.code == EADDRINUSE, let path = address.path, try isStale(address, path) else {
        throw error
      }
      // The C string is valid during the call.
      _ = try systemCall("unlink") { unsafe unlink(path) }
      try bind(descriptor.rawValue, to: address)
    }
    return descriptor
  }

  private static func unixSocket() throws(SystemError) -> FileDescriptor {
    let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    return FileDescriptor(owning: try systemCall("socket") { socket(AF_UNIX, type, 0) })
  }

  private static func bind(_ fd: Int32, to address: UnixAddress) throws(SystemError) {
    // The pointer is used only during the call.
    _ = unsafe try address.withSockaddr { (pointer, length) throws(SystemError) in
      try systemCall("bind") { unsafe Glibc.bind(fd, pointer, length) }
    }
  }

  /// Whether the file is a socket that a process has left behind: nobody listens on it.
  private static func isStale(
    _ address: UnixAddress, _ path: String
  ) throws(SystemError) -> Bool {
    guard SocketFile(path: path) != nil else { return false }
    let client = try unixSocket()
    do throws(SystemError) {
      // The pointer is used only during the call.
      _ = unsafe try address.withSockaddr { (pointer, length) throws(SystemError) in
        try systemCall("connect") { unsafe connect(client.rawValue, pointer, length) }
      }
      return false
    } catch {
      return error.code == ECONNREFUSED
    }
  }
}

/// The file of a Unix socket, which stays when the socket is closed.
struct SocketFile: Sendable {
  let path: String
  private let device: dev_t
  private let inode: ino_t

  /// - Returns: nil if there is no socket at `path`.
  init?(path: String) {
    var status = stat()
    // lstat(2) fills the structure if it returns 0.
    guard unsafe lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFSOCK else { return nil }
    self.path = path
    device = status.st_dev
    inode = status.st_ino
  }

  /// Removes the file, unless another one has replaced it.
  func remove() {
    guard let now = SocketFile(path: path), now.device == device, now.inode == inode else {
      return
    }
    // A file that cannot be removed does no harm: the next process replaces it.
    _ = unsafe unlink(path)
  }
}
