import Glibc

/// The address of this host from which a connection to `peer` would come; nil without a route.
///
/// Connecting a datagram socket only consults the routing table, and sends nothing.
package func sourceAddress(towards peer: SocketAddress) -> SocketAddress? {
  let domain = peer.family == .ipv4 ? AF_INET : AF_INET6
  let type = Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue)
  do throws(SystemError) {
    let descriptor = FileDescriptor(owning: try systemCall("socket") { socket(domain, type, 0) })
    // The pointer is used only during the call.
    unsafe try peer.withSockaddr { (pointer, length) throws(SystemError) in
      _ = try systemCall("connect") { unsafe connect(descriptor.rawValue, pointer, length) }
    }
    return try ListeningSocket.boundAddress(descriptor.rawValue)
  } catch {
    return nil
  }
}
