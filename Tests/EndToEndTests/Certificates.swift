import TestSupport

/// A server's certificate with a CA of its own, so that a verified handshake identifies the server.
struct Identity: Sendable {
  let caFile: String
  let pair: Authority.Pair

  init(_ name: String) throws {
    let authority = try Authority(name)
    caFile = authority.pair.certificate
    pair = try authority.issue("localhost")
  }
}

/// The identities, created once for all tests.
struct Certificates: Sendable {
  static let shared = Result {
    try Certificates(
      vault: Identity("Vault"), redirector: Identity("Redirector"), renewed: Identity("Renewed"))
  }

  let vault: Identity
  let redirector: Identity
  let renewed: Identity
}
