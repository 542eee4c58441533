import CLinux
import Glibc

/// A bound and listening stream socket, non-blocking. Workers may share it, because accept4(2) is
/// safe from any thread.
package final class ListeningSocket: Sendable {
  private let descriptor: FileDescriptor
  /// The bound address. If port 0 was requested, this has the port that the kernel chose.
  package let address: SocketAddress
  /// Whether the service manager passed this socket in. The manager keeps such a socket open, so
  /// new connections wait in its queue for the next process.
  package let isSocketActivated: Bool
  /// The file of a Unix socket, if this process created it; otherwise nil.
  private let file: SocketFile?

  /// - Parameters:
  ///   - address: port 0 lets the kernel choose. `::` also accepts IPv4 if `dualStack` is set.
  ///   - backlog: the longest queue of connections that are not accepted yet; the kernel caps it at
  ///     net.core.somaxconn.
  ///   - buffers: what the kernel may buffer for each accepted connection; nil: as much as
  ///     net.ipv4.tcp_wmem and tcp_rmem permit.
  /// - Throws: the error of the call that failed, such as bind(2) with EADDRINUSE, EACCES or
  ///   EADDRNOTAVAIL.
  package init(
    binding address: SocketAddress, dualStack: Bool, backlog: Int32, buffers: SocketBuffers? = nil
  ) throws(SystemError) {
    let domain = address.family == .ipv4 ? AF_INET : AF_INET6
    let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let descriptor = FileDescriptor(
      owning: try systemCall("socket") { socket(domain, type, 0) })
    try setOption(descriptor.rawValue, SOL_SOCKET, SO_REUSEADDR, 1)
    if address.family == .ipv6 {
      try setOption(descriptor.rawValue, Int32(IPPROTO_IPV6), IPV6_V6ONLY, dualStack ? 0 : 1)
    }
    try Self.prepareConnections(of: descriptor.rawValue, buffers)
    // The pointer is used only during the call.
    _ = unsafe try address.withSockaddr { (pointer, length) throws(SystemError) in
      try systemCall("bind") { unsafe bind(descriptor.rawValue, pointer, length) }
    }
    _ = try systemCall("listen") { listen(descriptor.rawValue, backlog) }
    self.address = try Self.boundAddress(descriptor.rawValue)
    self.descriptor = descriptor
    isSocketActivated = false
    file = nil
  }

  /// Takes ownership of a Unix socket that listens at `file`.
  init(_ descriptor: consuming FileDescriptor, at file: SocketFile?) {
    self.descriptor = descriptor
    address = .unix
    isSocketActivated = false
    self.file = file
  }

  /// - Parameters:
  ///   - activated: a listening socket. This takes ownership of it, so pass it only once.
  ///   - backlog, buffers: as in `init(binding:)`. They override the socket unit's settings.
  package init(
    _ activated: ActivatedSocket, backlog: Int32, buffers: SocketBuffers? = nil
  ) throws(SystemError) {
    let descriptor = FileDescriptor(owning: activated.fileDescriptor)
    let flags = try systemCall("fcntl") { fcntl(descriptor.rawValue, F_GETFL) }
    _ = try systemCall("fcntl") { fcntl(descriptor.rawValue, F_SETFL, flags | O_NONBLOCK) }
    if activated.address?.family != .unix {
      try Self.prepareConnections(of: descriptor.rawValue, buffers, isNew: false)
      // Remove any socket filter that an earlier process has left: it would drop connections.
      try? setOption(descriptor.rawValue, SOL_SOCKET, SO_DETACH_FILTER, 0)
    }
    // On a listening socket, this changes only the length of the queue.
    _ = try systemCall("listen") { listen(descriptor.rawValue, backlog) }
    address = try Self.boundAddress(descriptor.rawValue)
    self.descriptor = descriptor
    isSocketActivated = true
    file = nil
  }

  deinit { file?.remove() }

  /// Sets the options that accepted sockets inherit: responses are sent at once, and the kernel
  /// finds dead peers.
  static func prepareConnections(
    of fd: Int32, _ buffers: SocketBuffers?, isNew: Bool = true
  ) throws(SystemError) {
    try setOption(fd, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
    try setOption(fd, SOL_SOCKET, SO_KEEPALIVE, 1)
    // Treats a byte that was sent as urgent like any other byte of the stream.
    try setOption(fd, SOL_SOCKET, SO_OOBINLINE, 1)
    try setOption(fd, Int32(IPPROTO_TCP), TCP_KEEPIDLE, Keepalive.usual.idleSeconds)
    try buffers.apply(to: fd, isNew: isNew)
  }

  /// The descriptor for a poller. Do not close it.
  package var fileDescriptor: Int32 { descriptor.rawValue }

  /// The length of the accept queue; 0 if the kernel does not report it.
  package var connectionsWaiting: Int {
    var info = tcp_info()
    var length = socklen_t(MemoryLayout<tcp_info>.size)
    // The kernel writes at most `length` bytes into `info`.
    let result = unsafe getsockopt(
      descriptor.rawValue, Int32(IPPROTO_TCP), TCP_INFO, &info, &length)
    // For a listening socket, tcp_get_info in the kernel puts the length into this field.
    return result == 0 ? Int(info.tcpi_unacked) : 0
  }

  /// Segments that the kernel has dropped since the socket was created, as when the accept queue is
  /// full (SO_MEMINFO, SK_MEMINFO_DROPS). Wraps at 2³².
  package var drops: UInt32 {
    var counts = [UInt32](repeating: 0, count: 9)
    var length = socklen_t(4 * counts.count)
    // The kernel writes at most `length` bytes. Without SO_MEMINFO, the counts stay 0.
    _ = unsafe getsockopt(descriptor.rawValue, SOL_SOCKET, SO_MEMINFO, &counts, &length)
    return counts[8]
  }

  /// Whether a connection waits to be accepted. Unlike `connectionsWaiting`, this works on every
  /// kernel.
  package var isReadable: Bool {
    var event = pollfd(fd: descriptor.rawValue, events: Int16(POLLIN), revents: 0)
    // The kernel reads and writes one structure.
    return unsafe poll(&event, 1, 0) > 0
  }

  /// Stops listening: the kernel refuses new connections, and resets those that are not accepted
  /// yet. A socket from socket activation stays as it is, for the next process. May be called from
  /// any thread.
  package func stop() {
    if isSocketActivated { return }
    // Remove the socket's file before shutdown(2). After that call the file looks stale, so another
    // process may bind a new socket at this path. `remove` could then race with that process, and
    // delete the new socket's file.
    file?.remove()
    // This cannot fail on a listening socket. The descriptor stays open until its owner releases
    // it, because it may still be in a poller.
    _ = shutdown(descriptor.rawValue, Int32(SHUT_RDWR))
  }

  package enum Accepted: ~Copyable {
    case connection(StreamSocket, SocketAddress)
    case none
    /// The connection ended before it was accepted: try the next one.
    case aborted
    /// The listener or the process is at fault, so an immediate retry would fail too. For example,
    /// resources ran out (EMFILE, ENFILE, ENOBUFS, ENOMEM), or the listener was shut down (EINVAL).
    case failed(SystemError)
  }

  /// Never blocks. May be called from any thread.
  package func accept() -> Accepted {
    var storage = sockaddr_storage()
    var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
    // The kernel writes at most `length` bytes into the storage, which fits any address.
    let fd = unsafe withUnsafeMutablePointer(to: &storage) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
        unsafe clinux_accept4(descriptor.rawValue, address, &length)
      }
    }
    if fd < 0 {
      let code = errno
      switch code {
      // A Unix listener that was shut down reports EAGAIN, but polls readable for ever. Report a
      // failure, as TCP does, or the caller would spin.
      case EAGAIN where address.family == .unix && isReadingShutDown(descriptor.rawValue):
        return .failed(SystemError("accept4", code: EINVAL))
      case EAGAIN: return .none
      // Linux passes on the pending network error of the new connection (accept(2)).
      case ECONNABORTED, ECONNRESET, ETIMEDOUT, EPROTO, ENOPROTOOPT, ENETDOWN, ENETUNREACH, ENONET,
        EHOSTDOWN, EHOSTUNREACH, EINTR:
        return .aborted
      default: return .failed(SystemError("accept4", code: code))
      }
    }
    let socket = StreamSocket(descriptor: FileDescriptor(owning: fd))
    guard let peer = unsafe SocketAddress(sockaddr: &storage) else { return .aborted }
    return .connection(socket, peer)
  }

  static func boundAddress(_ fd: Int32) throws(SystemError) -> SocketAddress {
    var storage = sockaddr_storage()
    var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
    // The kernel writes at most `length` bytes into the storage, which fits any address.
    let result = unsafe withUnsafeMutablePointer(to: &storage) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
        unsafe getsockname(fd, address, &length)
      }
    }
    if result != 0 { throw SystemError("getsockname", code: errno) }
    guard let address = unsafe SocketAddress(sockaddr: &storage) else {
      throw SystemError("getsockname", code: EAFNOSUPPORT)
    }
    return address
  }
}
