import CLinux
import Glibc

extension StreamSocket {
  /// Starts to connect, with an accepted socket's TCP options and autotuned buffers. The socket
  /// becomes writable when the attempt succeeds or fails.
  package init(connectingTo address: SocketAddress) throws(SystemError) {
    let domain = address.family == .ipv4 ? AF_INET : AF_INET6
    let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let descriptor = FileDescriptor(owning: try systemCall("socket") { socket(domain, type, 0) })
    try ListeningSocket.prepareConnections(of: descriptor.rawValue, nil)
    // The pointer is used only during the call.
    unsafe try address.withSockaddr { (pointer, length) throws(SystemError) in
      if unsafe connect(descriptor.rawValue, pointer, length) == 0 { return }
      let code = errno
      if code != EINPROGRESS { throw SystemError("connect", code: code) }
    }
    self.init(descriptor: descriptor)
  }

  /// Whether the socket has connected; false while the attempt is still in progress.
  ///
  /// - Throws: the error of the attempt, or ECONNRESET if the connection is already closed.
  package func hasConnected() throws(SystemError) -> Bool {
    let info = try tcpInfo()
    if info.tcpi_state != TCP_CLOSE { return info.tcpi_state != TCP_SYN_SENT }
    var code: Int32 = 0
    var length = socklen_t(MemoryLayout<Int32>.size)
    // The kernel writes at most `length` bytes.
    _ = unsafe getsockopt(fileDescriptor, SOL_SOCKET, SO_ERROR, &code, &length)
    throw SystemError("connect", code: code == 0 ? ECONNRESET : code)
  }

  /// The kernel's smoothed estimate of the round-trip time; zero if there is none.
  package var roundTripTime: Duration {
    guard let info = try? tcpInfo() else { return .zero }
    return .microseconds(info.tcpi_rtt)
  }

  package func setKeepalive(_ keepalive: Keepalive) {
    let options = [
      (TCP_KEEPINTVL, keepalive.intervalSeconds), (TCP_KEEPCNT, keepalive.probes),
      (TCP_KEEPIDLE, keepalive.idleSeconds),
    ]
    // This fails only on a broken connection, which the next read or write reports.
    for (name, value) in options { try? setOption(fileDescriptor, Int32(IPPROTO_TCP), name, value) }
  }

  private func tcpInfo() throws(SystemError) -> tcp_info {
    var info = tcp_info()
    var length = socklen_t(MemoryLayout<tcp_info>.size)
    // The kernel writes at most `length` bytes.
    _ = try systemCall("getsockopt") {
      unsafe getsockopt(fileDescriptor, Int32(IPPROTO_TCP), TCP_INFO, &info, &length)
    }
    return info
  }

  package var localAddress: SocketAddress? { try? ListeningSocket.boundAddress(fileDescriptor) }
}

/// When the kernel probes a silent peer, and gives up on it; see tcp(7).
package struct Keepalive: Equatable, Sendable {
  /// Starts probing after a minute of silence. The other two values are Linux's defaults.
  package static let usual = Keepalive(idleSeconds: 60, intervalSeconds: 75, probes: 9)
  /// Detects within three seconds that a peer's host has lost power.
  package static let fast = Keepalive(idleSeconds: 1, intervalSeconds: 1, probes: 2)

  let idleSeconds: Int32
  let intervalSeconds: Int32
  let probes: Int32
}
