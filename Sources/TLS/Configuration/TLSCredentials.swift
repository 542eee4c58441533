import COpenSSL

/// A certificate chain and its key, loaded from two files and checked to belong together.
/// Immutable.
final class TLSCredentials: Sendable {
  let certificatePath: String
  let keyPath: String
  /// The facts about the leaf, which is the server's own certificate.
  let facts: CertificateFacts

  let chain: CertificateChain
  private let key: PrivateKey
  private let permissionWarning: TLSWarning?

  /// Reads a PEM chain, leaf first, and a PEM key. Both may be in one file.
  ///
  /// - Throws: why a file cannot be read or used, or that the key does not belong to the leaf.
  init(certificatePath: String, keyPath: String) throws(TLSError) {
    let keyFile = try PEMFile(path: keyPath)
    self.certificatePath = certificatePath
    self.keyPath = keyPath
    chain = try PEMFile(path: certificatePath).certificates()
    key = try keyFile.privateKey(for: chain)
    permissionWarning = keyFile.permissionWarning
    facts = chain.leaf.facts
    // All pointers are valid as long as this object exists.
    let owner = chain.certificates.firstIndex { [key] certificate in
      unsafe X509_check_private_key(certificate.pointer, key.pointer) == 1
    }
    ERR_clear_error()
    switch owner {
    case 0: break
    case nil: throw .keyMismatch(certificatePath: certificatePath, keyPath: keyPath)
    default: throw .leafNotFirst(certificatePath: certificatePath, keyPath: keyPath)
    }
  }

  /// OpenSSL's number of the key type.
  var keyType: Int32 { unsafe EVP_PKEY_get_base_id(key.pointer) }

  /// The validity of the leaf and of every certificate that is sent with it.
  var expiring: [Expiring] {
    chain.facts.enumerated().map { index, facts in
      .certificate(index == 0 ? .leaf : .chain, path: certificatePath, facts)
    }
  }

  /// Warnings about files that can be served nevertheless.
  func warnings(at now: Int64) -> [TLSWarning] {
    chain.warnings(path: certificatePath, at: now) + (permissionWarning.map { [$0] } ?? [])
  }

  /// Why the first certificate is not valid at `now`; nil if it is.
  func invalidity(at now: Int64) -> TLSWarning? {
    if now > facts.notAfter {
      return .expired(path: certificatePath, subject: facts.subject, notAfter: facts.notAfter)
    }
    if now >= facts.notBefore { return nil }
    return .notYetValid(path: certificatePath, subject: facts.subject, notBefore: facts.notBefore)
  }

  /// Sets the certificate, chain and key that `context` uses for this type of key. The chain is
  /// sent in the order of the file.
  func install(in context: OpaquePointer) throws(TLSError) {
    guard let stack = CertificateStack(Array(chain.certificates.dropFirst())) else {
      throw .fromErrorQueue()
    }
    ERR_clear_error()
    // The context takes its own references.
    let leaf = unsafe chain.leaf.pointer
    if unsafe SSL_CTX_use_cert_and_key(context, leaf, key.pointer, stack.pointer, 1) == 1 { return }
    throw tlsError(OpenSSLError.takeFirst())
  }

  private func tlsError(_ error: OpenSSLError?) -> TLSError {
    guard let error else { return .library(reason: "rejected a certificate without a reason") }
    let weaknesses = [SSL_R_EE_KEY_TOO_SMALL, SSL_R_CA_KEY_TOO_SMALL, SSL_R_CA_MD_TOO_WEAK]
    if error.library == ERR_LIB_SSL, weaknesses.contains(error.reason) {
      return .tooWeak(path: certificatePath, reason: error.text)
    }
    return .unusable(path: certificatePath, reason: error.text)
  }
}
