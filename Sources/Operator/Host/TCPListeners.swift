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
  /// - Parameter directory: has the tables of a process's network namespace.
  init?(in directory: String = "/proc/self/net") {
    guard let ipv4 = try? Self.listeners(inTable: "\(directory)/tcp") else { return nil }
    sockets = ipv4
    do {
      sockets += try Self.listeners(inTable: "\(directory)/tcp6")
    } catch {
      // A host without IPv6 has no such table.
      guard error.code == ENOENT else { return nil }
    }
  }

  /// The kernel lists the listening sockets first, so reading stops at the first other row. A busy
  /// host has hundreds of thousands of those, and the kernel formats each row only when it is read.
  private static func listeners(inTable path: String) throws(SystemError) -> [Socket] {
    // fopen(3) only reads the strings. The stream is used only here, and closed at the end.
    guard let table = unsafe fopen(path, "re") else { throw SystemError("open", code: errno) }
    defer { unsafe fclose(table) }
    // Longer than any row. fgets(3) writes at most that many bytes, and ends them with a NUL.
    var row = [CChar](repeating: 0, count: 512)
    var sockets: [Socket] = []
    var isHeading = true
    while unsafe fgets(&row, Int32(row.count), table) != nil {
      if isHeading {
        isHeading = false
        continue
      }
      guard let socket = Socket(listeningRow: String(untilNUL: row)) else { return sockets }
      sockets.append(socket)
    }
    let code = errno
    if unsafe ferror(table) != 0 { throw SystemError("read", code: code) }
    return sockets
  }

  /// The ports of the listening sockets that a process has open; nil if they cannot be read.
  static func ports(ofProcess pid: Int32) -> Set<UInt16>? {
    // A service with a network of its own still gets its sockets from the host's.
    guard let host = TCPListeners(), let own = TCPListeners(in: "/proc/\(pid)/net"),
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

extension TCPListeners.Socket {
  /// Nil unless the row is like `0: 00000000:1F90 00000000:0000 0A … … … UID … INODE …`, where 0A is
  /// LISTEN.
  fileprivate init?(listeningRow row: String) {
    let fields = row.split(separator: " ")
    guard fields.count > 9, fields[3] == "0A", let port = UInt16(fields[1].suffix(4), radix: 16),
      let user = UInt32(fields[7])
    else { return nil }
    self.init(port: port, user: user, inode: fields[9])
  }
}
