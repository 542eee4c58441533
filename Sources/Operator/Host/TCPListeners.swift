import Glibc
import Sys

/// The listening TCP sockets of this network namespace, from /proc.
struct TCPListeners {
  struct Socket {
    let port: UInt16
    let user: UInt32
    let inode: Substring
  }

  private(set) var sockets: [Socket] = []

  /// Nil if the tables cannot be read.
  ///
  /// - Parameter process: `self`, or the ID of a process in another network namespace.
  init?(seenBy process: String = "self") {
    // A busy host has more lines than `FileContents` reads of the kernel's files.
    guard let ipv4 = try? Disk.readStream("/proc/\(process)/net/tcp") else { return nil }
    // A host without IPv6 has no such table.
    let ipv6 = (try? Disk.readStream("/proc/\(process)/net/tcp6")) ?? []
    // As in `0: 00000000:1F90 00000000:0000 0A … … … UID … INODE …`, where 0A is LISTEN.
    for line in String(decoding: ipv4 + ipv6, as: UTF8.self).split(separator: "\n") {
      let fields = line.split(separator: " ")
      guard fields.count > 9, fields[3] == "0A", let port = UInt16(fields[1].suffix(4), radix: 16),
        let user = UInt32(fields[7])
      else { continue }
      sockets.append(Socket(port: port, user: user, inode: fields[9]))
    }
  }

  /// The ports of the listening sockets that a process has open; nil if they cannot be read.
  static func ports(ofProcess pid: Int32) -> Set<UInt16>? {
    // A service with a network of its own still gets its sockets from the host's.
    guard let host = TCPListeners(), let own = TCPListeners(seenBy: "\(pid)"),
      let targets = descriptorTargets(of: pid)
    else { return nil }
    let open = (host.sockets + own.sockets).filter { targets.contains("socket:[\($0.inode)]") }
    return Set(open.map(\.port))
  }

  private static func descriptorTargets(of pid: Int32) -> Set<String>? {
    guard let links = try? entries(of: "/proc/\(pid)/fd", countMax: .max) else { return nil }
    var targets: Set<String> = []
    var buffer = [CChar](repeating: 0, count: 64)
    for link in links {
      // readlink(2) writes at most as many bytes as the array has.
      let count = unsafe readlink(link, &buffer, buffer.count)
      // A descriptor may have been closed since the listing.
      if count < 0, errno == ENOENT { continue }
      if count < 0 { return nil }
      targets.insert(
        String(decoding: buffer[..<count].map(UInt8.init(truncatingIfNeeded:)), as: UTF8.self))
    }
    // A process that has exited has none at all.
    return targets.isEmpty ? nil : targets
  }
}
