import CLinux
import Glibc

/// The sizes of one connection's kernel buffers, in bytes. They include the kernel's overhead, so
/// they are twice the values passed to SO_SNDBUF and SO_RCVBUF (socket(7)).
///
/// Setting a size stops the kernel from growing that buffer (autotuning). Sizes are normally set,
/// because otherwise a client that never reads would tie up megabytes of kernel memory.
package struct SocketBuffers: Sendable, Equatable {
  package var sendBytes: Int
  package var receiveBytes: Int

  package init(sendBytes: Int, receiveBytes: Int) {
    self.sendBytes = sendBytes
    self.receiveBytes = receiveBytes
  }

  package var totalBytes: Int { sendBytes + receiveBytes }

  /// The largest sizes that autotuning can reach. If a sandbox hides these limits, this returns the
  /// defaults of Linux 6.16 and later, which are the highest so far.
  package static var autotuningMax: SocketBuffers {
    func largest(_ name: String) -> Int? {
      kernelNumbers(in: "/proc/sys/net/ipv4/\(name)").last.map { Int(clamping: max(1, $0)) }
    }
    return SocketBuffers(
      sendBytes: largest("tcp_wmem") ?? 4 << 20, receiveBytes: largest("tcp_rmem") ?? 32 << 20)
  }
}

/// A socket's send or receive buffer. The raw value is its bit in SO_BUF_LOCK.
private enum Buffer: Int32 {
  case send = 1
  case receive = 2

  /// SO_BUF_LOCK, whose bits say which buffers do not autotune. Older headers lack the constant.
  /// Kernels before 5.14 lack the option, so they cannot turn autotuning back on.
  static let lockOption: Int32 = 72

  /// - Parameter bytes: the buffer's size, or nil for autotuning.
  func set(_ bytes: Int?, of fd: Int32) throws(SystemError) {
    if let bytes {
      let name = self == .send ? SO_SNDBUF : SO_RCVBUF
      return try setOption(fd, SOL_SOCKET, name, Int32(clamping: bytes / 2))
    }
    let locks = socketOption(Self.lockOption, of: fd)
    if locks & rawValue != 0 { try setOption(fd, SOL_SOCKET, Self.lockOption, locks & ~rawValue) }
  }

  /// Turns autotuning off, and keeps the size.
  func lock(of fd: Int32) throws(SystemError) {
    let locks = socketOption(Self.lockOption, of: fd)
    try setOption(fd, SOL_SOCKET, Self.lockOption, locks | rawValue)
  }
}

/// The value of a socket option; 0 if the kernel does not know the option.
private func socketOption(_ name: Int32, of fd: Int32) -> Int32 {
  var value: Int32 = 0
  var length = socklen_t(MemoryLayout<Int32>.size)
  // The kernel writes at most `length` bytes.
  _ = unsafe getsockopt(fd, SOL_SOCKET, name, &value, &length)
  return value
}

extension SocketBuffers? {
  /// Sets the socket's buffer sizes, or lets the kernel autotune them if `self` is nil. With
  /// autotuning, this limits the unsent bytes, so that the send buffer holds little more than the
  /// bytes in flight.
  func apply(to fd: Int32, isNew: Bool) throws(SystemError) {
    if self == nil { try setOption(fd, Int32(IPPROTO_TCP), TCP_NOTSENT_LOWAT, 128 << 10) }
    guard self != nil || !isNew else { return }
    try Buffer.send.set(self?.sendBytes, of: fd)
    try Buffer.receive.set(self?.receiveBytes, of: fd)
  }
}

// These methods throw no errors. A broken connection is reported by the next read or write.
extension StreamSocket {
  /// The limit on a bulk transfer's unsent bytes, and also its initial receive window.
  private static let bulkBytes: Int32 = 1 << 20
  /// The largest buffer that SO_RCVBUF can set with the default of net.core.rmem_max.
  private static let settableBytesMax = 416 << 10

  private var receiveBufferBytes: Int { Int(socketOption(SO_RCVBUF, of: fileDescriptor)) }

  /// - Parameter bytes: the buffer's size, or nil for autotuning.
  package func setSendBuffer(_ bytes: Int?) {
    try? Buffer.send.set(bytes, of: fileDescriptor)
    guard bytes == nil else { return }
    // Allow `bulkBytes` of unsent data. With a lower limit, a fast network empties the send queue
    // while this thread waits for a CPU.
    try? setOption(fileDescriptor, Int32(IPPROTO_TCP), TCP_NOTSENT_LOWAT, Self.bulkBytes)
  }

  /// Stops the receive buffer from growing, but never shrinks it. The peer may still send the whole
  /// window that was already advertised, and a smaller buffer would drop some of those bytes.
  ///
  /// - Returns: the buffer's size; nil if it could not be frozen, as with a large buffer before
  ///   Linux 5.14.
  package func freezeReceiveBuffer(atLeast minimum: Int) -> Int? {
    let size = max(minimum, receiveBufferBytes)
    do {
      if size <= Self.settableBytesMax {
        try Buffer.receive.set(size, of: fileDescriptor)
      } else {
        try Buffer.receive.lock(of: fileDescriptor)
      }
      return receiveBufferBytes
    } catch {
      return nil
    }
  }

  package func autotuneReceiveBuffer() {
    try? Buffer.receive.set(nil, of: fileDescriptor)
    // Grow the buffer now, because a small receive window can end the sender's TCP slow start
    // early. Raising SO_RCVLOWAT briefly makes the kernel grow it (tcp_set_rcvlowat). SO_RCVBUF
    // would grow it too, but would turn autotuning off.
    try? setOption(fileDescriptor, SOL_SOCKET, SO_RCVLOWAT, Self.bulkBytes)
    try? setOption(fileDescriptor, SOL_SOCKET, SO_RCVLOWAT, 1)
  }
}
