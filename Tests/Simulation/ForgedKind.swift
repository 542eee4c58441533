/// Records that OpenSSL would not send.
enum ForgedKind: Int, CaseIterable {
  case keyUpdate, keyUpdateRequested, empty, warning, hello, badMAC, tinyData, unknownType

  init(_ byte: UInt8) { self = Self.allCases[Int(byte) % Self.allCases.count] }

  /// The server should count each of these as a message without data.
  var isControlMessage: Bool { self == .keyUpdate || self == .keyUpdateRequested || self == .hello }

  func records(_ count: Int, by forge: RecordForge) -> [UInt8] {
    var bytes: [UInt8] = []
    for _ in 0..<count {
      switch self {
      case .keyUpdate: bytes += forge.keyUpdate(requestsUpdate: false)
      case .keyUpdateRequested: bytes += forge.keyUpdate(requestsUpdate: true)
      case .empty: bytes += forge.record(.applicationData, [])
      case .warning: bytes += forge.record(.alert, [1, 90])
      case .hello: bytes += forge.record(.handshake, Self.clientHello)
      case .badMAC:
        var record = forge.record(.applicationData, [65])
        record[record.count - 1] ^= 1
        bytes += record
      case .tinyData: break
      case .unknownType: bytes += forge.record(.unassigned, [1])
      }
    }
    return bytes
  }

  /// A ClientHello with a header of 4 bytes and a body of 43: one cipher suite, no extensions.
  private static let clientHello: [UInt8] =
    [1, 0, 0, 43, 3, 3] + [UInt8](repeating: 1, count: 32) + [0, 0, 4, 0xC0, 0x2B, 0, 0xFF, 1, 0]
}
