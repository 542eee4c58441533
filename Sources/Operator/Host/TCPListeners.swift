import Glibc
import Sys

/// The listening TCP sockets of a network namespace, as /proc lists them.
struct TCPListeners {
  struct Socket {
    let port: UInt16
    let user: UInt32
    let inode: Substring
  }

  private(set) var sockets: [Socket] = []

  /// Reads the `tcp` and `tcp6` tables. Returns nil if they cannot be read.
  ///
  /// - Parameter directory: The `net` directory in /proc of a process in the namespace.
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

  /// Reads a table's listening sockets. The kernel lists them first, so reading stops at the first
  /// socket in another state. The kernel then need not format the rest, which can be hundreds of
  /// thousands of rows.
  private static func listeners(inTable path: String) throws(SystemError) -> [Socket] {
    // fopen(3) only reads the strings. The stream is used only here, and closed at the end.
    guard let table = unsafe fopen(path, "re") else { throw SystemError("open", code: errno) }
    defer { unsafe fclose(table) }
    // The buffer is longer than any row. fgets(3) stays within it, and ends the row with a NUL.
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

  /// The ports of the listening sockets that a process has open. Nil if /proc does not show them.
  static func ports(ofProcess pid: Int32) -> Set<UInt16>? {
    // Search the host's network namespace and the process's. A service may have its own namespace,
    // but the sockets that systemd passes to it belong to the host's.
    guard let host = TCPListeners(), let own = TCPListeners(in: "/proc/\(pid)/net"),
      let targets = descriptorTargets(of: pid)
    else { return nil }
    let open = (host.sockets + own.sockets).filter { targets.contains("socket:[\($0.inode)]") }
    return Set(open.map(\.port))
  }

  /// What a process's file descriptors refer to, such as `socket:[INODE]`. Nil if that is unknown.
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
    // A process without any descriptor has exited.
    return targets.isEmpty ? nil : targets
  }
}

extension TCPListeners.Socket {
  /// Parses a row such as `0: 00000000:1F90 00000000:0000 0A … … … UID … INODE …`. Returns nil
  /// unless its state is 0A, which means LISTEN.
  fileprivate init?(listeningRow row: String) {
    let fields = row.split(separator: " ")
    guard fields.count > 9, fields[3] == "0A", let port = UInt16(fields[1].suffix(4), radix: 16),
      let user = UInt32(fields[7])
    else { return nil }
    self.init(port: port, user: user, inode: fields[9])
  }
}
