import Glibc
import Sys
import TLS
import TestSupport
import Testing

@testable import Frontend

/// A client without a TLS or HTTP library, such as one that begins a handshake and never finishes
/// it, and the worker's side of it.
final class RawClient {
  private var socket: FileDescriptor?
  private let descriptor: Int32
  let connection: Connection

  /// Connects, and lets the worker accept the connection. No handshake may wait meanwhile.
  ///
  /// - Parameter address: nil for one that no other client has.
  init(_ fixture: WorkerFixture, from address: UInt32? = nil) throws {
    let worker = fixture.worker
    let count = worker.connections.count
    let socket = try fixture.connect(from: address ?? 0x7F01_0000 + UInt32(count))
    descriptor = socket.rawValue
    self.socket = consume socket
    while worker.connections.count == count { try worker.iterate(waiting: 60_000) }
    connection = try #require(worker.connections.all.max { $0.peer.id < $1.peer.id })
  }

  /// Sends bytes, and waits until the worker's kernel has them.
  func send(_ bytes: [UInt8]) throws {
    // The array is readable during the call.
    try #require(unsafe Glibc.send(descriptor, bytes, bytes.count, 0) == bytes.count)
    while !connection.transport.hasUnreadBytes { sched_yield() }
  }

  /// Returns the status of each response that the worker has sent.
  func readStatuses() -> [Int] {
    while !connection.transport.hasSentEverything { sched_yield() }
    var bytes = [UInt8](repeating: 0, count: 4096)
    // recv(2) writes at most as many bytes as the array has.
    let count = unsafe recv(descriptor, &bytes, bytes.count, Int32(MSG_DONTWAIT))
    let text = String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
    return text.split(separator: "HTTP/1.1 ").compactMap { Int($0.prefix(3)) }
  }

  /// Sends a TLS 1.2 ClientHello.
  func sendClientHello() throws { try send(Self.clientHello) }

  static var clientHello: [UInt8] {
    // Groups: P-256. Point formats: uncompressed. Signatures: ECDSA with P-256 and SHA-256.
    let extensions: [UInt8] = [
      0, 10, 0, 4, 0, 2, 0, 23, 0, 11, 0, 2, 1, 0, 0, 13, 0, 4, 0, 2, 4, 3,
    ]
    // No session ID; ECDHE-ECDSA-AES128-GCM-SHA256; no compression.
    var body: [UInt8] = [3, 3] + [UInt8](repeating: 7, count: 32) + [0, 0, 2, 0xC0, 0x2B, 1, 0]
    body += [0, UInt8(extensions.count)] + extensions
    let message = [1, 0, 0, UInt8(body.count)] + body
    return [22, 3, 1, 0, UInt8(message.count)] + message
  }

  /// Closes the connection.
  func disconnect(withReset: Bool = false) {
    var value = linger(l_onoff: withReset ? 1 : 0, l_linger: 0)
    let size = socklen_t(MemoryLayout<linger>.size)
    // The kernel reads the structure.
    unsafe setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &value, size)
    socket = nil
  }

  var hasServerHello: Bool { connection.transport.hasSentServerHello }

  /// Why the worker has closed the connection; nil while it is open.
  var closeReason: CloseReason? {
    if case .closed(let reason) = connection.phase { reason } else { nil }
  }
}

extension Listener.Security {
  /// TLS with a new certificate, made once for all tests.
  static let tls = Result { Listener.Security.tls(Published(try makeContext())) }

  private static func makeContext() throws -> TLSContext {
    let certificate = Scratch.file("certificate.pem")
    let key = Scratch.file("key.pem")
    try Subprocess.run(
      "openssl", "req", "-x509", "-nodes", "-days", "2", "-config", "/dev/null", "-subj",
      "/CN=localhost", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", key,
      "-out", certificate)
    return try TLSConfiguration(credentials: [.init(certificate: certificate, key: key)])
      .load(tickets: TicketKeyRing())
  }
}
