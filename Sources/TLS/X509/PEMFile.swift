import COpenSSL
import Sys

/// The bytes of a PEM file. They are read once, so that all checks are about the same content, and
/// wiped when nothing uses them any more.
struct PEMFile {
  /// The default limit, far more than any certificate chain needs.
  static let bytesMax = 1 << 20
  /// The limit for CRLs: room for more than a million revoked certificates.
  static let revocationListBytesMax = 64 << 20

  let path: String
  let contents: FileContents

  /// - Parameter bytesMax: the maximum size of the file in bytes.
  /// - Throws: `.unreadable`, `.notRegular`, `.tooLarge`, or `.empty` for a file of white space
  ///   only.
  init(path: String, bytesMax: Int = Self.bytesMax) throws(TLSError) {
    self.path = path
    contents = try Self.contents(path: path, bytesMax: bytesMax)
    let isBlank = contents.withBytes { bytes in
      bytes.indices.allSatisfy { bytes[$0] <= UInt8(ascii: " ") }
    }
    if isBlank { throw .empty(path: path) }
  }

  /// Reads a file that may have any format.
  ///
  /// - Parameter followsLink: false if the path must not name a symbolic link.
  /// - Throws: `.unreadable`, `.notRegular` or `.tooLarge`.
  static func contents(
    path: String, bytesMax: Int = Self.bytesMax, followsLink: Bool = true
  ) throws(TLSError) -> FileContents {
    do {
      return try FileContents(path: path, bytesMax: bytesMax, followsLink: followsLink)
    } catch {
      switch error {
      case .unreadable(let code): throw .unreadable(path: path, errno: code)
      case .notRegular(let kind): throw .notRegular(path: path, kind: kind)
      case .tooLarge: throw .tooLarge(path: path, bytesMax: bytesMax)
      }
    }
  }

  /// All certificates, in the order of the file.
  func certificates() throws(TLSError) -> CertificateChain {
    // The reader is a valid memory BIO, and each certificate is a new object. Memory is wiped
    // because the file may also contain the key, which OpenSSL decodes on its way.
    let found = try unsafe blocks("CERTIFICATE", named: "certificate") { reader in
      unsafe WipedMemory.during { unsafe PEM_read_bio_X509(reader, nil, noPassword, nil) }
        .map { unsafe Certificate(owning: $0) }
    }
    return CertificateChain(certificates: found)
  }

  /// All certificates of a file of CAs by which servers are verified, as OpenSSL reads it for
  /// libcurl: also trusted certificates (`openssl x509 -trustout`), and without those that are
  /// commented out.
  func authorities() throws(TLSError) -> CertificateChain {
    // As in `certificates`.
    let found = try unsafe blocks("CERTIFICATE", named: "certificate", skipsComments: true) {
      reader in
      unsafe WipedMemory.during { unsafe PEM_read_bio_X509_AUX(reader, nil, noPassword, nil) }
        .map { unsafe Certificate(owning: $0) }
    }
    return CertificateChain(certificates: found)
  }

  /// All CRLs, in the order of the file. The signature of each is checked with the keys of
  /// `authorities`.
  func revocationLists(of authorities: CertificateChain) throws(TLSError) -> [RevocationList] {
    try RevocationList.decoding.withLock { _ throws(TLSError) in
      try decodeRevocationLists(of: authorities)
    }
  }

  private func decodeRevocationLists(
    of authorities: CertificateChain
  ) throws(TLSError) -> [RevocationList] {
    // The reader is a valid memory BIO, and each CRL is a new object.
    var found = try unsafe blocks("X509 CRL", named: "revocation list") { reader in
      unsafe PEM_read_bio_X509_CRL(reader, nil, noPassword, nil).map { unsafe CRL(owning: $0) }
    }
    if found.count > RevocationList.countMax {
      throw .unusable(path: path, reason: "contains more than \(RevocationList.countMax) CRLs")
    }
    var lists: [RevocationList] = []
    // Moved out one by one, so that a large CRL is freed before its indexed copy is parsed.
    while !found.isEmpty {
      lists.append(try RevocationList(found.removeFirst(), authorities, path: path))
    }
    return lists
  }

  /// Calls `read` until the end of the file, and returns the objects it has found, at least one.
  /// OpenSSL skips a block whose `label` does not begin its line; such a file is damaged, unless it
  /// `skipsComments` and has another block.
  private func blocks<Block>(
    _ label: String, named name: String, skipsComments: Bool = false,
    _ read: (OpaquePointer) -> Block?
  ) throws(TLSError) -> [Block] {
    var found: [Block] = []
    // The reader is valid during the closure, and `read` does not keep it.
    let end = unsafe withReader { reader in
      while let block = unsafe read(reader) { found.append(block) }
      return OpenSSLError.takeLast()
    }
    let isAtEnd = end?.isReason(PEM_R_NO_START_LINE, of: ERR_LIB_PEM) == true
    let mayLack = skipsComments && !found.isEmpty
    if !isAtEnd || !mayLack && count(of: "-----BEGIN \(label)-----") > found.count {
      let reason = isAtEnd ? "a PEM \(name) is not at the beginning of its line" : end?.text
      throw .damaged(path: path, reason: reason ?? "unknown")
    }
    if found.isEmpty { throw .notPEM(path: path, expected: name) }
    return found
  }

  /// Like `privateKey()`, but first tries the type of the leaf's key. Without a type, OpenSSL 3.0
  /// compares all its decoders with all types, which takes longer than a handshake.
  func privateKey(for chain: CertificateChain) throws(TLSError) -> PrivateKey {
    // The chain owns its leaf. The key is a new object that `PrivateKey` takes over.
    let key = unsafe withReader { reader in
      unsafe WipedMemory.during {
        unsafe copenssl_read_key_for(chain.leaf.pointer, reader, noPassword)
      }
    }
    if let key = unsafe key { return unsafe PrivateKey(owning: key) }
    return try privateKey()
  }

  /// The first private key of the file.
  ///
  /// - Throws: `.encryptedKey`, `.notPEM` or `.damaged`.
  func privateKey() throws(TLSError) -> PrivateKey {
    var isEncrypted = false
    var error: OpenSSLError?
    let key: PrivateKey? = unsafe withReader { reader in
      // `noPassword` writes to the flag only during the call. The key is a new object that
      // `PrivateKey` takes over.
      let key = unsafe withUnsafeMutablePointer(to: &isEncrypted) { flag in
        unsafe WipedMemory.during {
          unsafe PEM_read_bio_PrivateKey(reader, nil, noPassword, flag)
        }
      }
      error = OpenSSLError.takeLast()
      return unsafe key.map { unsafe PrivateKey(owning: $0) }
    }
    if let key { return key }
    // For the traditional format OpenSSL asks for no password: `startOpenSSL` has left out the
    // names of its ciphers.
    if isEncrypted || count(of: "Proc-Type: 4,ENCRYPTED") > 0 { throw .encryptedKey(path: path) }
    if count(of: "PRIVATE KEY-----") == 0 { throw .notPEM(path: path, expected: "private key") }
    throw .damaged(path: path, reason: error?.text ?? "unknown")
  }

  /// A warning if every user of the machine can read or change the file, which contains a secret;
  /// otherwise nil.
  var permissionWarning: TLSWarning? {
    contents.mode & 0o006 == 0 ? nil : .worldAccessibleSecret(path: path, mode: contents.mode)
  }

  /// How often the file has `text`, wherever it is in a line.
  private func count(of text: String) -> Int {
    let text = Array(text.utf8)
    return contents.withBytes { bytes in
      bytes.indices.count { start in
        text.indices.allSatisfy { start + $0 < bytes.count && bytes[start + $0] == text[$0] }
      }
    }
  }

  private func withReader<Result>(_ body: (OpaquePointer) -> Result) -> Result {
    startOpenSSL()
    ERR_clear_error()
    // The BIO reads the bytes of the file, and is freed before they are.
    return contents.withBytes { bytes in
      unsafe bytes.withUnsafeBytes { buffer in unsafe read(buffer, body) }
    }
  }

  private func read<Result>(
    _ buffer: UnsafeRawBufferPointer, _ body: (OpaquePointer) -> Result
  ) -> Result {
    // The BIO only reads `buffer`, and is freed before this function returns.
    guard let reader = unsafe BIO_new_mem_buf(buffer.baseAddress, Int32(buffer.count)) else {
      preconditionFailure("OpenSSL has no memory to read a file with")
    }
    defer { unsafe BIO_free(reader) }
    return unsafe body(reader)
  }
}

/// Replaces OpenSSL's default callback, which asks for a password on the terminal. This one gives
/// no password, and sets `flag` to record that the key needs one.
private func noPassword(
  _ buffer: UnsafeMutablePointer<CChar>?, _ capacity: Int32, _ isWriting: Int32,
  _ flag: UnsafeMutableRawPointer?
) -> Int32 {
  // `privateKey` passes a pointer to its own Bool; `certificates` and `revocationLists` pass nil.
  unsafe flag?.assumingMemoryBound(to: Bool.self).pointee = true
  return -1
}
