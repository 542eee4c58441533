import Glibc
package import Sys

/// This machine's names and addresses at one moment.
package struct LocalHosts: Equatable, Sendable {
  /// How often the names and addresses are read again, since addresses change.
  static let interval: Duration = .seconds(60)

  /// The full and the short host name in lower case, and the addresses of all interfaces as text.
  package let names: Set<String>
  /// Why the addresses are missing; nil if they are complete.
  package let failure: SystemError?

  /// Reads the names and addresses. The addresses come over netlink, which a sandbox may forbid.
  package static func current() -> LocalHosts {
    let name = hostName().lowercased()
    var hosts = Set([name, String(name.prefix { $0 != "." })].filter { !$0.isEmpty })
    var list: UnsafeMutablePointer<ifaddrs>?
    guard unsafe getifaddrs(&list) == 0 else {
      return LocalHosts(names: hosts, failure: SystemError("getifaddrs", code: errno))
    }
    defer { unsafe freeifaddrs(list) }
    var next = unsafe list
    while let interface = unsafe next {
      // `ifa_addr` is null or a sockaddr of its family's size (getifaddrs(3)).
      if let address = unsafe interface.pointee.ifa_addr,
        let host = unsafe SocketAddress(sockaddr: address)?.host
      {
        hosts.insert(host)
      }
      unsafe next = interface.pointee.ifa_next
    }
    return LocalHosts(names: hosts, failure: nil)
  }
}

/// Whether all `hosts` are loopback addresses; false for an empty list.
func areLoopback(_ hosts: [String]) -> Bool {
  !hosts.isEmpty && hosts.allSatisfy { SocketAddress(numeric: $0, port: 0)?.isLoopback == true }
}
