import Glibc

/// An IPv4 or IPv6 address with a port, or `unix`. An IPv4 address that is mapped into IPv6 is
/// stored as IPv4.
package struct SocketAddress: Hashable, Sendable, CustomStringConvertible {
  package enum Family: UInt8, Sendable {
    case ipv4, ipv6, unix
  }

  /// The one address that represents every Unix socket (unix(7)), whose peer is a local process and
  /// usually unnamed. The port is 0, which no IP socket has.
  package static let unix = SocketAddress(family: .unix, high: 0, low: 0, port: 0, scope: 0)

  package let family: Family
  /// The first 8 bytes of the address in network order. An IPv4 address is in the upper 4.
  package let high: UInt64
  /// The last 8 bytes of an IPv6 address; 0 for IPv4.
  package let low: UInt64
  /// The port in the host's byte order.
  package var port: UInt16
  /// The interface of a link-local IPv6 address; otherwise 0.
  package let scope: UInt32

  /// The first octet is the most significant byte of `address`.
  package init(ipv4 address: UInt32, port: UInt16) {
    self.init(family: .ipv4, high: UInt64(address) << 32, low: 0, port: port, scope: 0)
  }

  /// An IPv6 address from its two halves. An address in `::ffff:0:0/96` becomes IPv4 (RFC 4291
  /// §2.5.5.2).
  package init(ipv6High high: UInt64, low: UInt64, port: UInt16, scope: UInt32 = 0) {
    if high == 0, low >> 32 == 0xFFFF {
      self.init(ipv4: UInt32(truncatingIfNeeded: low), port: port)
      return
    }
    self.init(family: .ipv6, high: high, low: low, port: port, scope: scope)
  }

  private init(family: Family, high: UInt64, low: UInt64, port: UInt16, scope: UInt32) {
    self.family = family
    self.high = high
    self.low = low
    self.port = port
    self.scope = scope
  }

  /// Reads a numeric address: `192.0.2.1`, `2001:db8::1` or `[2001:db8::1]`; nil for anything else.
  package init?(numeric text: some StringProtocol, port: UInt16) {
    var bare = String(text)
    if bare.hasPrefix("["), bare.hasSuffix("]") { bare = String(bare.dropFirst().dropLast()) }
    var four = in_addr()
    var six = in6_addr()
    // inet_pton(3) reads a C string, and writes one address of the given family.
    if unsafe inet_pton(AF_INET, bare, &four) == 1 {
      self.init(ipv4: UInt32(bigEndian: four.s_addr), port: port)
    } else if unsafe inet_pton(AF_INET6, bare, &six) == 1 {
      let (high, low) = Self.halves(of: six)
      self.init(ipv6High: high, low: low, port: port)
    } else {
      return nil
    }
  }

  /// Reads a `sockaddr`; nil for any family but IPv4, IPv6 and that of Unix sockets.
  ///
  /// - Parameter address: a sockaddr of its family's size, readable during the call.
  package init?(sockaddr address: UnsafeRawPointer) {
    switch unsafe Int32(address.loadUnaligned(as: sa_family_t.self)) {
    case AF_INET:
      // The family says which structure the pointer holds, here and for AF_INET6.
      let address = unsafe address.loadUnaligned(as: sockaddr_in.self)
      self.init(
        ipv4: UInt32(bigEndian: address.sin_addr.s_addr), port: UInt16(bigEndian: address.sin_port))
    case AF_INET6:
      let address = unsafe address.loadUnaligned(as: sockaddr_in6.self)
      let (high, low) = Self.halves(of: address.sin6_addr)
      self.init(
        ipv6High: high, low: low, port: UInt16(bigEndian: address.sin6_port),
        scope: address.sin6_scope_id)
    case AF_UNIX:
      self = .unix
    default:
      return nil
    }
  }

  /// The address as RFC 5952 writes it: `192.0.2.1` or `2001:db8::1`; `unix` for a Unix socket.
  package var host: String {
    var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
    // The buffer fits the longest text of either family with its NUL, so neither call can
    // fail.
    switch family {
    case .ipv4:
      var address = in_addr(s_addr: UInt32(truncatingIfNeeded: high >> 32).bigEndian)
      _ = unsafe inet_ntop(AF_INET, &address, &text, socklen_t(text.count))
    case .ipv6:
      var address = in6Address
      _ = unsafe inet_ntop(AF_INET6, &address, &text, socklen_t(text.count))
    case .unix: return "unix"
    }
    return String(untilNUL: text)
  }

  /// `192.0.2.1:443`, `[2001:db8::1]:443` or `unix`
  package var description: String {
    switch family {
    case .ipv4: "\(host):\(port)"
    case .ipv6: "[\(host)]:\(port)"
    case .unix: host
    }
  }

  /// Whether only this machine can reach the address: it is in `127.0.0.0/8`, it is `::1`, or it is
  /// a Unix socket.
  package var isLoopback: Bool {
    switch family {
    case .ipv4: high >> 56 == 127
    case .ipv6: high == 0 && low == 1
    case .unix: true
    }
  }

  /// Whether it is in `169.254.0.0/16` or `fe80::/10`, which no router forwards.
  package var isLinkLocal: Bool {
    switch family {
    case .ipv4: high >> 48 == 0xA9FE
    case .ipv6: high >> 54 == 0xFE80 >> 6
    case .unix: false
    }
  }

  package var isUnspecified: Bool { family != .unix && high == 0 && low == 0 }

  /// Passes the address to `body` in the form that system calls take. `unix` is passed as an
  /// unnamed Unix socket.
  func withSockaddr<Result>(
    _ body: (UnsafePointer<sockaddr>, socklen_t) throws(SystemError) -> Result
  ) throws(SystemError) -> Result {
    var storage = sockaddr_storage()
    let length: Int
    switch family {
    case .ipv4:
      var address = sockaddr_in()
      address.sin_family = sa_family_t(AF_INET)
      address.sin_port = port.bigEndian
      address.sin_addr.s_addr = UInt32(truncatingIfNeeded: high >> 32).bigEndian
      length = MemoryLayout<sockaddr_in>.size
      unsafe withUnsafeMutableBytes(of: &storage) {
        unsafe $0.storeBytes(of: address, as: sockaddr_in.self)
      }
    case .ipv6:
      var address = sockaddr_in6()
      address.sin6_family = sa_family_t(AF_INET6)
      address.sin6_port = port.bigEndian
      address.sin6_addr = in6Address
      address.sin6_scope_id = scope
      length = MemoryLayout<sockaddr_in6>.size
      unsafe withUnsafeMutableBytes(of: &storage) {
        unsafe $0.storeBytes(of: address, as: sockaddr_in6.self)
      }
    case .unix:
      storage.ss_family = sa_family_t(AF_UNIX)
      length = MemoryLayout<sa_family_t>.size
    }
    // The pointer is valid as long as `storage`, which outlives the call. The address has `length`
    // bytes.
    let result = unsafe withUnsafePointer(to: &storage) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
        Swift.Result<Result, SystemError> { () throws(SystemError) in
          unsafe try body(address, socklen_t(length))
        }
      }
    }
    return try result.get()
  }

  /// Checks whether a process of this user could listen here. It binds without listening, so
  /// clients see nothing.
  ///
  /// - Throws: the error of bind(2), such as EADDRINUSE, EACCES or EADDRNOTAVAIL.
  package func checkBindable() throws(SystemError) {
    let domain = family == .ipv4 ? AF_INET : AF_INET6
    let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
    let descriptor = FileDescriptor(owning: try systemCall("socket") { socket(domain, type, 0) })
    // SO_REUSEADDR lets a redirector that starts during this check bind the address too.
    try setOption(descriptor.rawValue, SOL_SOCKET, SO_REUSEADDR, 1)
    // The pointer is used only during the call.
    _ = unsafe try withSockaddr { (pointer, length) throws(SystemError) in
      try systemCall("bind") { unsafe bind(descriptor.rawValue, pointer, length) }
    }
  }

  /// Whether a socket listens on this address, or on one that overlaps it.
  package var isInUse: Bool {
    do { try checkBindable() } catch { return error.code == EADDRINUSE }
    return false
  }

  private var in6Address: in6_addr {
    var address = in6_addr()
    // An in6_addr has 16 bytes, which the two halves fill.
    unsafe withUnsafeMutableBytes(of: &address) { bytes in
      unsafe bytes.storeBytes(of: high.bigEndian, toByteOffset: 0, as: UInt64.self)
      unsafe bytes.storeBytes(of: low.bigEndian, toByteOffset: 8, as: UInt64.self)
    }
    return address
  }

  private static func halves(of address: in6_addr) -> (high: UInt64, low: UInt64) {
    // An in6_addr has 16 bytes, aligned to 4, so the loads are unaligned.
    unsafe withUnsafeBytes(of: address) { bytes in
      unsafe (
        UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: 0, as: UInt64.self)),
        UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
      )
    }
  }
}

/// A range of addresses in CIDR notation (RFC 4632), such as `10.0.0.0/8` or `2001:db8::/32`, or a
/// single address.
package struct AddressBlock: Hashable, Sendable {
  private let base: SocketAddress
  private let prefix: Int

  /// Reads an address, with or without a prefix length of 0…32 (IPv4) or 0…128 (IPv6); nil for
  /// anything else.
  package init?(_ text: some StringProtocol) {
    let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
    guard let first = parts.first, let base = SocketAddress(numeric: first, port: 0) else {
      return nil
    }
    let bits = base.family == .ipv4 ? 32 : 128
    self.base = base
    guard parts.count == 2 else {
      prefix = bits
      return
    }
    guard parts[1].allSatisfy({ $0.isASCII && $0.isNumber }), let prefix = Int(parts[1]),
      (0...bits).contains(prefix)
    else { return nil }
    self.prefix = prefix
  }

  /// Whether the range contains `address`, whatever its port.
  package func contains(_ address: SocketAddress) -> Bool {
    guard address.family == base.family else { return false }
    let highMask = Self.mask(min(prefix, 64))
    let lowMask = Self.mask(max(prefix - 64, 0))
    return (address.high ^ base.high) & highMask == 0 && (address.low ^ base.low) & lowMask == 0
  }

  private static func mask(_ bits: Int) -> UInt64 {
    bits == 0 ? 0 : UInt64.max << UInt64(64 - bits)
  }
}
