import CLinux
import Glibc

/// A connected stream socket, non-blocking. Confined to one thread. Comments about unsent bytes
/// apply only to TCP, because a Unix socket delivers bytes to its peer at once.
package struct StreamSocket: ~Copyable {
  private let descriptor: FileDescriptor

  package init(descriptor: consuming FileDescriptor) {
    self.descriptor = descriptor
  }

  /// The descriptor for a poller and for TLS. Do not close it.
  @inline(__always)
  package var fileDescriptor: Int32 { descriptor.rawValue }

  /// Sets how many bytes must have arrived before a poller reports them (SO_RCVLOWAT); the default
  /// is 1.
  package func setReceiveLowWater(_ bytes: Int) throws(SystemError) {
    try setOption(fileDescriptor, SOL_SOCKET, SO_RCVLOWAT, Int32(clamping: bytes))
  }

  /// Reads bytes that have arrived, up to the free capacity of `output`, which must not be full.
  @inline(__always)
  package func receive(into output: inout OutputSpan<UInt8>) -> TransferResult {
    receive(into: &output, flags: 0)
  }

  /// Reads like `receive`, but leaves the bytes in the kernel (MSG_PEEK).
  package func peek(into output: inout OutputSpan<UInt8>) -> TransferResult {
    receive(into: &output, flags: Int32(MSG_PEEK))
  }

  package var unreadBytes: Int { max(0, Int(clinux_unread(fileDescriptor))) }

  /// Whether a read would return something now: a byte, the end of the stream, or an error.
  package var isReadable: Bool {
    var byte: UInt8 = 0
    // recv(2) writes at most one byte, which also stays in the kernel.
    let result = unsafe recv(fileDescriptor, &byte, 1, Int32(MSG_PEEK))
    return result >= 0 || (errno != EAGAIN && errno != EINTR)
  }

  /// Whether the peer has closed or reset its side, even if its bytes are still unread.
  package var hasPeerFinished: Bool { isReadingShutDown(fileDescriptor) }

  /// Whether the kernel has sent every byte that was written. Closing earlier can lose the unsent
  /// bytes: if the peer then sends more, the kernel responds with RST and discards them.
  package var isFlushed: Bool {
    // The call fails only for a Unix socket, which counts as flushed: its bytes reach the peer at
    // once.
    clinux_unsent(fileDescriptor) <= 0
  }

  /// Discards up to `bytes` received bytes without copying them (MSG_TRUNC, tcp(7)).
  package func discard(_ bytes: Int) -> TransferResult {
    while true {
      // With MSG_TRUNC the kernel writes no bytes, so the buffer may be null.
      let result = recv(fileDescriptor, nil, bytes, Int32(MSG_TRUNC))
      if result > 0 { return .bytes(result) }
      if result == 0 { return .endOfStream }
      let code = errno
      if code == EAGAIN { return .wouldBlock }
      // A Unix socket ignores MSG_TRUNC, and needs a real buffer.
      if code == EFAULT { return discardCopy(of: bytes) }
      if code != EINTR { return .failed(SystemError("recv", code: code)) }
    }
  }

  private func discardCopy(of bytes: Int) -> TransferResult {
    var copy = [UInt8](repeating: 0, count: bytes)
    // recv(2) writes at most `bytes` bytes into the array, which is then wiped. After EINTR, the
    // caller tries again at the next poll event.
    let result = unsafe recv(fileDescriptor, &copy, bytes, 0)
    let code = errno
    unsafe explicit_bzero(&copy, bytes)
    if result > 0 { return .bytes(result) }
    if result == 0 { return .endOfStream }
    return code == EAGAIN || code == EINTR ? .wouldBlock : .failed(SystemError("recv", code: code))
  }

  @inline(__always)
  private func receive(
    into output: inout OutputSpan<UInt8>, flags: Int32
  ) -> TransferResult {
    guard output.freeCapacity > 0 else {
      assertionFailure("a read needs free space")
      return .failed(SystemError("recv", code: EINVAL))
    }
    while true {
      // recv(2) initializes as many bytes as it returns, and never more than the free capacity.
      let result = unsafe output.withUnsafeMutableBufferPointer { storage, count in
        guard let base = storage.baseAddress else { return -1 }
        let received = unsafe recv(fileDescriptor, base + count, storage.count - count, flags)
        if received > 0 { count += received }
        return received
      }
      if result > 0 { return .bytes(result) }
      if result == 0 { return .endOfStream }
      let code = errno
      if code == EAGAIN { return .wouldBlock }
      if code != EINTR { return .failed(SystemError("recv", code: code)) }
    }
  }

  /// Sends as much of `bytes` as the kernel accepts now. `bytes` must not be empty.
  ///
  /// - Parameter withEnd: true if the caller will call `shutdownWriting` next. The kernel then
  ///   holds back a partial segment, and sends it together with the FIN (MSG_MORE, send(2)).
  @inline(__always)
  package func send(_ bytes: Span<UInt8>, withEnd: Bool = false) -> TransferResult {
    let flags = Int32(MSG_NOSIGNAL) | (withEnd ? Int32(MSG_MORE) : 0)
    while true {
      // send(2) only reads, and only within the span.
      let result = unsafe bytes.withUnsafeBufferPointer { source in
        unsafe Glibc.send(fileDescriptor, source.baseAddress, source.count, flags)
      }
      if result >= 0 { return .bytes(result) }
      let code = errno
      if code == EAGAIN { return .wouldBlock }
      if code != EINTR { return .failed(SystemError("send", code: code)) }
    }
  }

  /// Makes the kernel hold bytes that do not fill a segment until `uncork`, but no longer than its
  /// retransmission timeout: a fifth of a second, and more on a slow path (TCP_CORK, tcp(7)).
  package func cork() {
    // This fails only on a broken connection, which the next read or write reports.
    try? setOption(fileDescriptor, Int32(IPPROTO_TCP), TCP_CORK, 1)
  }

  package func uncork() {
    // An error is ignored, as in `cork`.
    try? setOption(fileDescriptor, Int32(IPPROTO_TCP), TCP_CORK, 0)
  }

  /// Limits how long the kernel keeps a closed socket's unsent bytes if the peer does not read.
  /// Without this limit, the kernel tries for minutes. Call it just before the close.
  ///
  /// - Parameter timeout: how long the peer's receive window may stay closed (TCP_USER_TIMEOUT,
  ///   tcp(7)). Zero discards the bytes at once, with a reset (SO_LINGER, socket(7)).
  package func limitLinger(to timeout: Timeout) {
    if isFlushed { return }
    if timeout > .zero {
      // An error is ignored, as in `cork`.
      try? setOption(
        fileDescriptor, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT,
        Int32(clamping: max(1, timeout.nanoseconds / 1_000_000)))
    } else {
      resetOnClose()
    }
  }

  /// Makes the close discard unsent bytes, and send a reset (SO_LINGER, socket(7)).
  package func resetOnClose() {
    var discards = linger(l_onoff: 1, l_linger: 0)
    // The kernel reads the structure. As in `cork`, an error does not matter.
    _ = unsafe setsockopt(
      fileDescriptor, SOL_SOCKET, SO_LINGER, &discards, socklen_t(MemoryLayout<linger>.size))
  }

  /// Sends FIN. Reading still works.
  package func shutdownWriting() {
    // This fails only on a connection that is closed already, whose peer needs no FIN.
    _ = shutdown(fileDescriptor, Int32(SHUT_WR))
  }
}

package enum TransferResult: Equatable, Sendable {
  /// The number of bytes moved; at least 1.
  case bytes(Int)
  case wouldBlock
  /// The peer has shut down its sending side, so no more bytes will come. Only for reads.
  case endOfStream
  /// ECONNRESET, EPIPE, ETIMEDOUT, …
  case failed(SystemError)
}

/// Whether the receiving side of a socket is shut down, or the socket is broken.
func isReadingShutDown(_ fileDescriptor: Int32) -> Bool {
  // Glibc's module lacks POLLRDHUP, but EPOLLRDHUP has the same value.
  var event = pollfd(fd: fileDescriptor, events: Int16(EPOLLRDHUP.rawValue), revents: 0)
  // The kernel reads and writes one structure.
  return unsafe poll(&event, 1, 0) > 0
}

func setOption(
  _ fileDescriptor: Int32, _ level: Int32, _ name: Int32, _ value: Int32
) throws(SystemError) {
  var value = value
  // The kernel reads `value` during the call only.
  _ = try systemCall("setsockopt") {
    unsafe setsockopt(fileDescriptor, level, name, &value, socklen_t(MemoryLayout<Int32>.size))
  }
}
