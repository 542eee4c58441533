import Glibc

/// A socket passed to this process by socket activation (sd_listen_fds(3)). The service manager
/// keeps the socket open, so clients wait while no process serves it.
package struct ActivatedSocket: Sendable {
  package enum Kind: Sendable {
    case listening
    /// A connection, or a socket that is not yet listening.
    case connection
    /// Not a stream socket, or of a family other than IPv4, IPv6 and Unix.
    case other
  }

  /// The name that its unit gives it (`FileDescriptorName=`).
  package let name: String
  package let kind: Kind
  /// The bound address; nil if the descriptor is not an IPv4, IPv6 or Unix socket.
  package let address: SocketAddress?
  let fileDescriptor: Int32

  /// The first passed descriptor, which follows the standard streams (SD_LISTEN_FDS_START).
  private static let firstDescriptor: Int32 = 3
  private static let variables = ["LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"]

  /// The sockets passed to this process. So that no child process inherits them, this sets
  /// close-on-exec and removes the `LISTEN_*` variables. Call it before the first thread starts.
  ///
  /// - Parameter environment: the process's environment at startup.
  package static func all(environment: [String: String]) -> [ActivatedSocket] {
    guard environment["LISTEN_PID"].flatMap({ Int32($0) }) == getpid(),
      let count = environment["LISTEN_FDS"].flatMap({ Int32($0) }), count > 0
    else { return [] }
    // There is only one thread, so nobody reads the environment meanwhile.
    for variable in variables { _ = unsafe unsetenv(variable) }
    let names = (environment["LISTEN_FDNAMES"] ?? "").split(
      separator: ":", omittingEmptySubsequences: false)
    // A wrong LISTEN_FDS may be huge. So make the first closed descriptor the list's last entry.
    // That entry is enough for the caller to report the error.
    let last = (0..<count).first { fcntl(firstDescriptor + $0, F_GETFD) < 0 } ?? count - 1
    return (0...last).map { index in
      ActivatedSocket(
        firstDescriptor + index,
        name: names.indices.contains(Int(index)) ? String(names[Int(index)]) : "")
    }
  }

  /// Inspects a descriptor, which need not be open. `ListeningSocket` takes ownership of it.
  init(_ fileDescriptor: Int32, name: String) {
    self.fileDescriptor = fileDescriptor
    self.name = name
    // This fails only if the descriptor is not open, which `kind` then reports.
    _ = fcntl(fileDescriptor, F_SETFD, FD_CLOEXEC)
    address = try? ListeningSocket.boundAddress(fileDescriptor)
    if address == nil || Self.option(SO_TYPE, of: fileDescriptor) != Int32(SOCK_STREAM.rawValue) {
      kind = .other
    } else {
      kind = Self.option(SO_ACCEPTCONN, of: fileDescriptor) == 1 ? .listening : .connection
    }
  }

  /// - Returns: the option's value; nil if the descriptor is not a socket.
  private static func option(_ name: Int32, of fileDescriptor: Int32) -> Int32? {
    var value: Int32 = 0
    var length = socklen_t(MemoryLayout<Int32>.size)
    // The kernel writes at most `length` bytes into `value`.
    return unsafe getsockopt(fileDescriptor, SOL_SOCKET, name, &value, &length) == 0 ? value : nil
  }
}
