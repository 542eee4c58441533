/// The listener that a client connects to.
enum Target: Int, CaseIterable {
  case plain, encrypted, mutualTLS, proxied, proxiedEncrypted, admin

  var isEncrypted: Bool { self == .encrypted || self == .mutualTLS || self == .proxiedEncrypted }
  var isProxied: Bool { self == .proxied || self == .proxiedEncrypted }
}

/// The certificate that a client sends.
enum ClientCertificate {
  case none, good, bad
}

/// The PROXY header that a client sends first.
enum ProxyKind: Int, CaseIterable {
  case line4, line6, binary6, binary4, local, unknown, bad, missing

  var isValid: Bool { self != .bad && self != .missing }
}

/// How a client connects, decoded from two bytes.
struct ConnectOptions: CustomStringConvertible {
  let target: Target
  let proxy: ProxyKind
  /// Which of four addresses the client connects from.
  let source: UInt8
  let hasTinyWindow: Bool
  let isTLS12: Bool
  let resumes: Bool
  let certificate: ClientCertificate
  let gate: Gate
  /// The client speaks plain HTTP, even to a TLS listener.
  let isPlain: Bool

  init(_ a: UInt8, _ b: UInt8) {
    let targets: [Target] = [
      .plain, .encrypted, .mutualTLS, .proxied, .proxiedEncrypted, .admin, .plain, .encrypted,
    ]
    target = targets[Int(a & 7)]
    proxy = ProxyKind.allCases[Int(a >> 3) % ProxyKind.allCases.count]
    source = a >> 6
    hasTinyWindow = b & 1 != 0
    isTLS12 = b & 2 != 0
    resumes = b & 4 != 0
    let certificates: [ClientCertificate] = [.none, .good, .bad, .good]
    certificate = certificates[Int(b >> 3 & 3)]
    var gate: Gate = []
    if b & 0x20 != 0 { gate.insert(.wire) }
    if b & 0x40 != 0 { gate.insert(.reading) }
    self.gate = gate
    isPlain = b & 0x80 != 0
  }

  var speaksTLS: Bool { target.isEncrypted && !isPlain }

  var description: String {
    var words = ["\(target)", "from 127.0.0.\(2 + source)"]
    if target.isProxied { words.append("PROXY \(proxy)") }
    if hasTinyWindow { words.append("tiny window") }
    if target.isEncrypted {
      let version = isTLS12 ? "TLS 1.2" : "TLS 1.3"
      words.append(isPlain ? "speaks plain HTTP" : version)
      if resumes { words.append("resumes") }
      if certificate != .none { words.append("\(certificate) certificate") }
    }
    if !gate.isEmpty { words.append("\(gate)") }
    return words.joined(separator: ", ")
  }

  /// The PROXY header; empty if the client sends none.
  ///
  /// - Parameter port: the port of the client that the header names.
  func proxyHeader(port: UInt16) -> [UInt8] {
    guard target.isProxied else { return [] }
    switch proxy {
    case .line4:
      return Array("PROXY TCP4 192.0.2.\(source) 198.51.100.1 \(port) 443\r\n".utf8)
    case .line6:
      // All four sources are in the same /64 network.
      return Array("PROXY TCP6 2001:db8::\(source + 1) 2001:db8:1::1 \(port) 443\r\n".utf8)
    case .unknown: return Array("PROXY UNKNOWN\r\n".utf8)
    case .bad: return Array("PROXY TCP4 192.0.2.300 198.51.100.1 \(port) 443\r\n".utf8)
    case .missing: return []
    case .binary4:
      // An unused TLV makes the header longer than the request after it.
      let filling = [4, 0, 200] + [UInt8](repeating: 0, count: 200)
      return binary(0x21, 0x11, [192, 0, 2, source, 198, 51, 100, 1] + ports(port) + filling)
    case .binary6:
      let network: [UInt8] = [0x20, 0x01, 0x0D, 0xB8, 0, 0, 0, 0]
      let client = network + [0, 0, 0, 0, 0, 0, 0, source + 1]
      return binary(0x21, 0x21, client + network + [0, 0, 0, 0, 0, 0, 0, 9] + ports(port))
    case .local: return binary(0x20, 0x00, [])
    }
  }

  /// The source port, then the destination port 443, in network byte order.
  private func ports(_ port: UInt16) -> [UInt8] { [UInt8(port >> 8), UInt8(port & 0xFF), 1, 187] }

  private func binary(_ command: UInt8, _ family: UInt8, _ rest: [UInt8]) -> [UInt8] {
    let signature = Array("\r\n\r\n\0\r\nQUIT\n".utf8)
    return signature + [command, family, 0, UInt8(rest.count)] + rest
  }
}
