import COpenSSL
import Glibc
import TLS

/// Certificates and the TLS contexts of both sides. All worlds share them, because creating them
/// takes long.
@safe
final class TLSFixtures {
  /// A server context with a short certificate chain.
  let shortChain: TLSContext
  /// A server context whose chain fills several TCP segments.
  let longChain: TLSContext
  let optionalClientAuth: TLSContext
  let requiredClientAuth: TLSContext
  let tickets: TicketKeyRing
  // Owned: freed in `deinit`. Sessions take references of their own.
  let client12: OpaquePointer
  let client13: OpaquePointer
  private let goodClient: CertifiedKey
  private let badClient: CertifiedKey

  init() throws {
    guard let root = CertifiedKey("root", isAuthority: true),
      let leaf = CertifiedKey("localhost", issuer: root),
      let longLeaf = CertifiedKey("localhost", issuer: root, padding: 12_000),
      let clients = CertifiedKey("clients", isAuthority: true),
      let good = CertifiedKey("good", issuer: clients), let bad = CertifiedKey("bad"),
      let client12 = unsafe SSL_CTX_new(TLS_client_method()),
      let client13 = unsafe SSL_CTX_new(TLS_client_method())
    else { throw Violation("set-up", "OpenSSL cannot create certificates") }
    goodClient = good
    badClient = bad
    unsafe self.client12 = client12
    unsafe self.client13 = client13
    unsafe copenssl_set_protocol_versions(client12, TLS1_2_VERSION, TLS1_2_VERSION)
    unsafe copenssl_set_protocol_versions(client13, TLS1_3_VERSION, TLS1_3_VERSION)
    unsafe ClientSession.logKeys(of: client12)
    unsafe ClientSession.logKeys(of: client13)
    // Pads records to a multiple of 44 bytes. The server's buffers are not a multiple of that,
    // which finds code that relies on one.
    unsafe SSL_CTX_set_block_padding(client13, 44)

    let directory = try Self.makeDirectory()
    defer {
      for name in Self.names { _ = unsafe unlink("\(directory)/\(name)") }
      _ = unsafe rmdir(directory)
    }
    guard leaf.write(to: "\(directory)/short", issuers: [root], withKey: true),
      longLeaf.write(to: "\(directory)/long", issuers: [root], withKey: true),
      clients.write(to: "\(directory)/clients")
    else { throw Violation("set-up", "certificates cannot be written to \(directory)") }
    _ = unsafe chmod("\(directory)/short", 0o600)
    _ = unsafe chmod("\(directory)/long", 0o600)
    let tickets = try TicketKeyRing()
    self.tickets = tickets
    func context(_ name: String, _ mode: ClientVerification.Mode? = nil) throws -> TLSContext {
      let path = "\(directory)/\(name)"
      let verification = mode.map {
        ClientVerification(mode: $0, authoritiesPath: "\(directory)/clients")
      }
      let configuration = TLSConfiguration(
        credentials: [.init(certificate: path, key: path)], clients: verification)
      return try configuration.load(tickets: tickets)
    }
    shortChain = try context("short")
    longChain = try context("long")
    optionalClientAuth = try context("short", .optional)
    requiredClientAuth = try context("long", .required)
  }

  deinit {
    unsafe SSL_CTX_free(client12)
    unsafe SSL_CTX_free(client13)
  }

  private static let names = ["short", "long", "clients"]

  private static func makeDirectory() throws -> String {
    var template = Array("/tmp/simulation.XXXXXX".utf8CString)
    // mkdtemp(3) replaces the last six characters of the array.
    guard unsafe mkdtemp(&template) != nil else {
      throw Violation("set-up", "cannot create a directory in /tmp")
    }
    return String(decoding: template.dropLast().map(UInt8.init(truncatingIfNeeded:)), as: UTF8.self)
  }

  /// The certificate and key that a client sends; nil for none.
  func clientKey(_ certificate: ClientCertificate) -> CertifiedKey? {
    switch certificate {
    case .none: nil
    case .good: goodClient
    case .bad: badClient
    }
  }
}
