import TestSupport
import COpenSSL
import Testing

@testable import TLS

/// What `RevocationList` assumes about X509_CRL_set_default_method, which no manual page describes.
struct RevocationListTests {
  private let authority: Authority
  private let authorities: CertificateChain

  init() throws {
    authority = try Authority("Indexed")
    authorities = try PEMFile(path: authority.pair.certificate).certificates()
  }

  private func load() throws -> RevocationList {
    try PEMFile(path: authority.revocationList()).revocationLists(of: authorities)[0]
  }

  @Test func `OpenSSL verifies a loaded CRL through our method`() throws {
    let list = try load()
    defer { withExtendedLifetime(list) {} }
    // Safe: `list` and `authorities` own the pointers, and no other test has them.
    #expect(unsafe X509_CRL_verify(list.pointer, authorities.leaf.publicKey) == 1)
    // Only our method depends on this pointer.
    unsafe X509_CRL_set_meth_data(list.pointer, nil)
    #expect(
      unsafe X509_CRL_verify(list.pointer, authorities.leaf.publicKey) == 0,
      """
      RevocationList assumes that a CRL keeps the method that was the default when it was decoded. \
      With \(openSSLVersionText()) it does not, so every handshake hashes the whole CRL.
      """)
  }

  @Test func `other CRLs get OpenSSL's own method`() throws {
    _ = try load()
    let path = try authority.revocationList()
    let result = RevocationList.decoding.withLock { _ in
      // Safe: the BIO and the CRL are created and freed here.
      let file = unsafe BIO_new_file(path, "r")
      defer { unsafe BIO_free(file) }
      guard let plain = unsafe PEM_read_bio_X509_CRL(file, nil, nil, nil) else { return Int32(-1) }
      defer { unsafe X509_CRL_free(plain) }
      return unsafe X509_CRL_verify(plain, authorities.leaf.publicKey)
    }
    #expect(
      result == 1,
      """
      RevocationList assumes that X509_CRL_set_default_method(NULL) restores OpenSSL's own method. \
      With \(openSSLVersionText()) it does not, so no CRL verifies after the first one.
      """)
  }

  @Test func `finds every revoked serial number, and no other`() throws {
    let paths = try (0..<8).map { try authority.issue("client\($0)").certificate }
    for path in paths.dropFirst() { try authority.revoke(path) }
    let list = try load()
    let found = try paths.map { list.contains(try PEMFile(path: $0).certificates().leaf) }
    #expect(
      found == paths.indices.map { $0 > 0 },
      """
      RevocationList assumes that OpenSSL sorts a CRL's entries in the order of ASN1_STRING_cmp. \
      \(openSSLVersionText()) does not, so revoked clients are accepted.
      """)
  }
}
