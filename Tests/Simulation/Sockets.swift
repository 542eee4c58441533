import Glibc

/// The result of a read or a write on a client's socket.
enum SocketResult {
  case bytes(Int)
  case wouldBlock
  case end
  case failed(Int32)
}

/// System calls for client sockets.
enum Socket {
  static let tinyBytes: Int32 = 2304
  // Constants that Glibc's module lacks: IP_BIND_ADDRESS_NO_PORT, SIOCOUTQNSD and SIOCOUTQ.
  private static let bindAddressNoPort: Int32 = 24
  private static let notSentQueue: UInt = 0x894B
  private static let unacknowledgedQueue: UInt = 0x5411

  /// Starts to connect from 127.0.0.(2 + `source`); nil if the kernel refuses, as when descriptors
  /// are scarce.
  static func connect(port: UInt16, source: UInt8, receiveBytes: Int32?) -> Int32? {
    let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let descriptor = socket(AF_INET, type, 0)
    guard descriptor >= 0 else { return nil }
    if let receiveBytes { set(descriptor, SOL_SOCKET, SO_RCVBUF, receiveBytes) }
    set(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
    // With this option connect(2) chooses the port, so that one port can serve several peers and
    // ports do not run out (ip(7)).
    set(descriptor, Int32(IPPROTO_IP), bindAddressNoPort, 1)
    // bind(2) and connect(2) read the address during the call only.
    let sourceHost = 0x7F00_0002 + UInt32(source)
    let bindResult = unsafe withAddress(sourceHost, 0) { unsafe bind(descriptor, $0, $1) }
    guard bindResult == 0 else {
      close(descriptor)
      return nil
    }
    let result = unsafe withAddress(0x7F00_0001, port) { unsafe Glibc.connect(descriptor, $0, $1) }
    guard result == 0 || errno == EINPROGRESS else {
      close(descriptor)
      return nil
    }
    return descriptor
  }

  private static func withAddress(
    _ host: UInt32, _ port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Int32
  ) -> Int32 {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = host.bigEndian
    // An AF_INET address is a sockaddr_in, which is readable during the call.
    return unsafe withUnsafePointer(to: &address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe body($0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
  }

  static func set(_ descriptor: Int32, _ level: Int32, _ name: Int32, _ value: Int32) {
    var value = value
    // setsockopt(2) reads the value during the call only. If it fails, the kernel's default stays.
    _ = unsafe setsockopt(descriptor, level, name, &value, socklen_t(MemoryLayout<Int32>.size))
  }

  /// The port that the kernel chose.
  static func localPort(_ descriptor: Int32) -> UInt16 {
    var address = sockaddr_in()
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    // The address of an AF_INET socket is a sockaddr_in, and getsockname(2) writes no more than
    // that.
    _ = unsafe withUnsafeMutablePointer(to: &address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe getsockname(descriptor, $0, &length)
      }
    }
    return UInt16(bigEndian: address.sin_port)
  }

  static func send(_ descriptor: Int32, _ bytes: ArraySlice<UInt8>) -> SocketResult {
    // The slice is readable during the call.
    let sent = unsafe bytes.withUnsafeBufferPointer { buffer in
      unsafe Glibc.send(descriptor, buffer.baseAddress, buffer.count, Int32(MSG_NOSIGNAL))
    }
    if sent >= 0 { return .bytes(sent) }
    let code = errno
    return code == EAGAIN ? .wouldBlock : .failed(code)
  }

  static func sendUrgent(_ descriptor: Int32, _ byte: UInt8) {
    var byte = byte
    // One byte, which send(2) reads during the call only.
    _ = unsafe Glibc.send(descriptor, &byte, 1, Int32(MSG_OOB | MSG_NOSIGNAL))
  }

  static func receive(_ descriptor: Int32, into bytes: inout [UInt8], atMost count: Int)
    -> SocketResult
  {
    // recv(2) writes at most as many bytes as the array has.
    let limit = min(count, bytes.count)
    let received = unsafe bytes.withUnsafeMutableBytes {
      unsafe recv(descriptor, $0.baseAddress, limit, 0)
    }
    if received > 0 { return .bytes(received) }
    if received == 0 { return .end }
    let code = errno
    return code == EAGAIN ? .wouldBlock : .failed(code)
  }

  /// Closes the socket with a reset (RST), even if bytes are still unsent.
  static func reset(_ descriptor: Int32) {
    var value = linger(l_onoff: 1, l_linger: 0)
    // setsockopt(2) reads the value during the call only.
    _ = unsafe setsockopt(
      descriptor, SOL_SOCKET, SO_LINGER, &value, socklen_t(MemoryLayout<linger>.size))
    close(descriptor)
  }

  /// How many bytes have arrived and are unread.
  static func unread(_ descriptor: Int32) -> Int { queueLength(descriptor, UInt(FIONREAD)) }

  /// How many bytes were read from the socket. Bytes that arrive between the two calls would count
  /// as read, so the calls are repeated until none do.
  static func bytesRead(_ descriptor: Int32) -> Int {
    while true {
      let waiting = unread(descriptor)
      let received = received(descriptor)
      if unread(descriptor) == waiting { return received - waiting }
    }
  }

  /// How many bytes the kernel has not sent yet.
  static func unsent(_ descriptor: Int32) -> Int { queueLength(descriptor, notSentQueue) }

  /// How many bytes the peer's kernel has not acknowledged, unsent ones included.
  static func unacknowledged(_ descriptor: Int32) -> Int {
    queueLength(descriptor, unacknowledgedQueue)
  }

  /// How many bytes have arrived in order, read or unread (tcpi_bytes_received of TCP_INFO).
  static func received(_ descriptor: Int32) -> Int {
    var information = [UInt64](repeating: 0, count: 32)
    var length = socklen_t(256)
    // getsockopt(2) writes at most 256 bytes, the size of the array. The count is its 17th word.
    _ = unsafe getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_INFO, &information, &length)
    return Int(clamping: information[16])
  }

  private static func queueLength(_ descriptor: Int32, _ request: UInt) -> Int {
    var value: Int32 = 0
    // Each of these requests writes one int.
    let result = unsafe ioctl(descriptor, request, &value)
    return result == 0 ? Int(value) : 0
  }
}
