package import Sys

extension ProxyHeader.Version {
  /// The header for a TCP connection from `source` (§2.1, §2.2).
  ///
  /// - Parameter destination: the address that the client connected to. If it is nil, or its family
  ///   differs from that of `source`, the header has the unspecified address instead.
  package func header(from source: SocketAddress, to destination: SocketAddress?) -> [UInt8] {
    let isIPv4 = source.family == .ipv4
    let port = destination?.port ?? 0
    let unspecified =
      isIPv4 ? SocketAddress(ipv4: 0, port: port) : SocketAddress(ipv6High: 0, low: 0, port: port)
    var ends = [source, unspecified]
    if let destination, destination.family == source.family { ends[1] = destination }
    guard self == .v2 else {
      let words =
        ["PROXY", isIPv4 ? "TCP4" : "TCP6"] + ends.map(\.host) + ends.map { "\($0.port)" }
      return Array((words.joined(separator: " ") + "\r\n").utf8)
    }
    func bigEndian(_ value: UInt64, bytes: Int) -> [UInt8] {
      (0..<bytes).reversed().map { UInt8(truncatingIfNeeded: value >> (8 * $0)) }
    }
    let addresses = ends.flatMap { end in
      isIPv4
        ? bigEndian(end.high >> 32, bytes: 4)
        : bigEndian(end.high, bytes: 8) + bigEndian(end.low, bytes: 8)
    }
    let body = addresses + ends.flatMap { bigEndian(UInt64($0.port), bytes: 2) }
    let signature = Array("\r\n\r\n\0\r\nQUIT\n".utf8)
    let versionAndCommand: UInt8 = 0x21
    let familyAndTransport: UInt8 = isIPv4 ? 0x11 : 0x21
    let length = bigEndian(UInt64(body.count), bytes: 2)
    return signature + [versionAndCommand, familyAndTransport] + length + body
  }
}
