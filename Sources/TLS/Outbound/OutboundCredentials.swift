import COpenSSL
import Synchronization
import Sys

/// The CAs by which this program verifies Consul or Vault. Files are read again for each
/// connection, so that a rotated CA takes effect without a reload, and parsed if they have changed.
package enum ServerAuthorities: Hashable, Sendable {
  case file(String)
  /// All files in and below a directory, whatever their names, as the Vault CLI reads
  /// `VAULT_CAPATH`; or one file.
  case tree(String)
  case pem(String)
  /// A file that is about to be installed.
  case pending(NamedBytes)

  private static let entriesMax = 4096

  /// Parsing a directory of public CAs takes 40 ms, and reading it 2 ms.
  private static let stores = Mutex<[ServerAuthorities: (digest: Int, store: CertificateStore)]>([:]
  )

  /// - Parameter now: Unix time.
  /// - Returns: warnings about what is skipped, and about each CA if all of them have expired. Old
  ///   ones beside a valid one do no harm.
  /// - Throws: why the CAs cannot be read or used.
  package func check(at now: Int64) throws(TLSError) -> [TLSWarning] {
    let (certificates, warnings) = try read()
    let facts = certificates.map(\.facts)
    if facts.isEmpty { return warnings + [.noAuthorities(path: name)] }
    guard facts.allSatisfy({ $0.notAfter < now }) else { return warnings }
    return warnings + facts.compactMap { $0.invalidity(at: now, path: name) }
  }

  /// The CA that expires last, after which no server is verified; nil if there is none. A server's own
  /// CA may expire earlier, but the files do not show which one that is.
  ///
  /// - Parameter option: the flag or variable that names these CAs.
  package func lastToExpire(option: String) throws(TLSError) -> Expiring? {
    let (certificates, _) = try read()
    let last = certificates.map(\.facts).max { $0.notAfter < $1.notAfter }
    return last.map { .serverAuthority(option: option, path: path, $0) }
  }

  /// Makes `context`, an `SSL_CTX` for clients, trust these CAs and no others.
  ///
  /// They go into a store of their own. libcurl fills the context's default store, before or after
  /// this call, and some versions add the system's CAs to it whatever their options say.
  package func install(in context: UnsafeMutableRawPointer) throws(TLSError) {
    let store = try store()
    // The caller's context is valid.
    try unsafe store.install(in: OpaquePointer(context))
  }

  func store() throws(TLSError) -> CertificateStore {
    var hasher = Hasher()
    for path in try paths() {
      hasher.combine(path)
      let file = try? FileContents(path: path, bytesMax: PEMFile.bytesMax)
      hasher.combine(file?.count)
      // The hasher only reads the bytes, during the call.
      file?.withBytes { unsafe $0.withUnsafeBytes { unsafe hasher.combine(bytes: $0) } }
    }
    let digest = hasher.finalize()
    if let known = Self.stores.withLock({ $0[self] }), known.digest == digest { return known.store }
    // As with libcurl's own store, an intermediate CA is a trust anchor too.
    let store = try CertificateStore(trusting: read().0, flags: X509_V_FLAG_PARTIAL_CHAIN)
    Self.stores.withLock { $0[self] = (digest, store) }
    return store
  }

  private func paths() throws(TLSError) -> [String] {
    switch self {
    case .pem, .pending: return []
    case .tree(let root) where FileContents.isSpecial(root):
      do { return try files(below: root, entriesMax: Self.entriesMax) } catch {
        throw .file(path: root, .unreadable(error.code))
      }
    case .file(let path), .tree(let path): return [path]
    }
  }

  private var path: String? {
    switch self {
    case .file(let path), .tree(let path): path
    case .pem, .pending: nil
    }
  }

  private var name: String { path ?? "the value" }

  /// Empty if they cannot be read.
  var certificates: [Certificate] { (try? read().0) ?? [] }

  /// OpenSSL takes no certificate with an invalid extension for self-signed.
  var roots: [Certificate] { certificates.filter { $0.isSelfSigned || $0.hasSigned($0) } }

  private func read() throws(TLSError) -> ([Certificate], [TLSWarning]) {
    var certificates = [Certificate]()
    var warnings = [TLSWarning]()
    func add(_ file: PEMFile) throws(TLSError) {
      certificates += try file.certificates(skipsMisplaced: true).certificates
      warnings += file.skipped(reading: [.certificate])
    }
    switch self {
    case .pem(let text):
      var scanner = PEMScanner()
      let bytes = Array(text.utf8)
      scanner.scan(text: bytes.span)
      try add(PEMFile(path: name, scanner))
    case .pending(let file): try add(PEMFile(file))
    case .tree(let root) where FileContents.isSpecial(root):
      for path in try paths() {
        do { try add(PEMFile(path: path)) } catch { warnings.append(.skippedFile("\(error)")) }
      }
    case .file(let path), .tree(let path): try add(PEMFile(path: path))
    }
    return (certificates, warnings)
  }
}

extension TLSConfiguration.CredentialPaths {
  /// Checks the files of an outbound client certificate.
  ///
  /// - Parameter now: Unix time.
  /// - Returns: warnings about what is skipped, about a second leaf, and about each certificate that
  ///   has expired.
  /// - Throws: why a file cannot be read or used, or that the key does not belong to the leaf.
  package func checkForClient(at now: Int64) throws(TLSError) -> [TLSWarning] {
    let credentials = try TLSCredentials(certificatePath: certificate, keyPath: key)
    let expiring = credentials.chain.facts.map {
      Expiring.certificate(.outbound, path: certificate, $0)
    }
    var warnings = credentials.skipped
    if let warning = credentials.chain.severalLeaves(path: certificate) { warnings.append(warning) }
    return warnings + expiring.compactMap { $0.warning(at: now) }
  }

  /// Reads the files, and makes `context`, an `SSL_CTX` for clients, present this certificate.
  package func install(in context: UnsafeMutableRawPointer) throws(TLSError) {
    // The caller's context is valid.
    try unsafe TLSCredentials(certificatePath: certificate, keyPath: key)
      .install(in: OpaquePointer(context))
  }
}

extension Expiring {
  package static func outbound(in path: String) throws(TLSError) -> [Expiring] {
    try PEMFile(path: path).certificates().facts.map { .certificate(.outbound, path: path, $0) }
  }
}
