/// Bytes that are neither a valid request nor valid TLS.
enum RawKind: Int, CaseIterable {
  case noise, plainRequest, alert, zeros, record, lines, sslv2, proxyLine

  init(_ byte: UInt8) { self = Self.allCases[Int(byte) % Self.allCases.count] }

  func bytes(_ size: UInt8) -> [UInt8] {
    let count = Int(size) + 1
    switch self {
    case .noise: return (0..<count).map { UInt8(truncatingIfNeeded: $0 &* 167 &+ 13) }
    case .plainRequest: return Array("GET /v1/plain HTTP/1.1\r\nHost: a\r\n\r\n".utf8)
    case .alert: return [0x15, 3, 3, 0, 2, 2, size]
    case .zeros: return [UInt8](repeating: 0, count: count * 64)
    case .record: return [0x17, 3, 3, 0, size] + [UInt8](repeating: 7, count: Int(size))
    case .lines: return Array(repeatElement(Array("\r\n".utf8), count: count).joined())
    case .sslv2: return [0x80, 0x2E, 1, 0, 2, 0, 0x15, 0, 0, 0, 0x10, 1, 0, 0x80]
    case .proxyLine: return Array("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n".utf8)
    }
  }
}
