import TestSupport
import TLS

/// Keys and certificates, created once for all tests: a root, an intermediate, leaves, and an
/// authority for clients.
struct Fixtures: Sendable {
  static let shared = Result { try Fixtures() }

  let rootAuthority, intermediateAuthority, clientAuthority: Authority
  /// PEM files. A chain has the leaf first, then the intermediate.
  let root, intermediate: String
  let ecdsaLeaf, ecdsaChain, ecdsaKey: String
  let rsaChain, rsaKey: String

  private init() throws {
    rootAuthority = try Authority("Root")
    intermediateAuthority = try Authority("Intermediate", issuer: rootAuthority)
    clientAuthority = try Authority("Clients")
    root = rootAuthority.pair.certificate
    intermediate = intermediateAuthority.pair.certificate
    let ecdsa = try intermediateAuthority.issue("localhost")
    let rsa = try intermediateAuthority.issue("localhost", key: ["rsa:2048"])
    ecdsaLeaf = ecdsa.certificate
    ecdsaKey = ecdsa.key
    rsaKey = rsa.key
    ecdsaChain = try Scratch.join(ecdsa.certificate, intermediate)
    rsaChain = try Scratch.join(rsa.certificate, intermediate)
  }

  var ecdsa: TLSConfiguration.CredentialPaths { .init(certificate: ecdsaChain, key: ecdsaKey) }
  var rsa: TLSConfiguration.CredentialPaths { .init(certificate: rsaChain, key: rsaKey) }

  /// Creates a context, by default with the ECDSA pair.
  func context(
    _ credentials: [TLSConfiguration.CredentialPaths]? = nil, policy: TLSPolicy = .intermediate,
    clients: ClientVerification? = nil, tickets: TicketKeyRing? = nil
  ) throws -> TLSContext {
    let ring = try tickets ?? TicketKeyRing()
    return try TLSConfiguration(
      credentials: credentials ?? [ecdsa], policy: policy, clients: clients
    ).load(tickets: ring)
  }
}

extension TLSError {
  /// The reason, if this is an error about the ticket keys at `path`.
  func ticketKeyReason(path: String) -> String? {
    if case .ticketKeys(path, let reason) = self { reason } else { nil }
  }
}
