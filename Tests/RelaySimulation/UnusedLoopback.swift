import Synchronization
import Sys

private let addressesUsed = Atomic<UInt32>(0)

extension SocketAddress {
  /// Port 0 of an address from 127.4.0.1 on that no other listener of this process has had. Tests
  /// dial a port again and again after it was closed. On a shared address, the kernel may have given
  /// that port to a concurrent test by then.
  static func unusedLoopback() -> SocketAddress {
    let number = addressesUsed.add(1, ordering: .relaxed).newValue
    // After eight million, the first listeners are long gone.
    return SocketAddress(ipv4: 0x7F04_0000 + number % 0x80_0000, port: 0)
  }
}
