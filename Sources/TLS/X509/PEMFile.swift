import COpenSSL
import Sys

/// A file of certificates, keys or CRLs, in PEM or DER. It is read once, so that all checks are
/// about the same content, and wiped when nothing uses it any more.
struct PEMFile {
  /// The default limit, far more than any certificate chain needs.
  static let bytesMax = 1 << 20
  /// The limit for CRLs: enough for more than a million revoked certificates.
  static let revocationListBytesMax = 64 << 20
  private static let warningsMax = 8

  enum Kind: String, CaseIterable {
    case certificate
    case privateKey = "private key"
    case revocationList = "revocation list"
  }

  let path: String
  let items: [PEMItem]
  /// The file's mode, from stat(2); 0600 for text that comes from no file.
  private(set) var mode: UInt32 = 0o600

  /// - Throws: `.file`, `.unusable`, or `.empty` for a file of white space only.
  init(path: String, bytesMax: Int = Self.bytesMax) throws(TLSError) {
    try self.init(path: path, try Self.contents(path: path, bytesMax: bytesMax))
  }

  init(_ file: NamedBytes) throws(TLSError) {
    let contents: FileContents
    do { contents = try FileContents(bytes: file.bytes, bytesMax: Self.bytesMax) } catch {
      throw .file(path: file.name, error)
    }
    try self.init(path: file.name, contents)
  }

  init(path: String, _ contents: FileContents) throws(TLSError) {
    startOpenSSL()
    var scanner = PEMScanner()
    if contents.withBytes({ $0.isBinaryFormat }) {
      contents.withBytes { scanner.scan(binary: $0) }
    } else {
      try contents.withUTF8 { text throws(TLSError) in
        if text.isBlank { throw .empty(path: path) }
        scanner.scan(text: text)
      }
    }
    try self.init(path: path, scanner)
    mode = contents.mode
  }

  /// - Parameter path: the name that messages show.
  init(path: String, _ scanner: PEMScanner) throws(TLSError) {
    if scanner.items.count > PEMScanner.itemsMax {
      throw .unusable(path: path, reason: "contains more than \(PEMScanner.itemsMax) PEM blocks")
    }
    self.path = path
    items = scanner.items
  }

  /// Reads a file that may have any format.
  ///
  /// - Parameter followsLink: false if the path must not name a symbolic link.
  static func contents(
    path: String, bytesMax: Int = Self.bytesMax, followsLink: Bool = true
  ) throws(TLSError) -> FileContents {
    do {
      return try FileContents(path: path, bytesMax: bytesMax, followsLink: followsLink)
    } catch {
      throw .file(path: path, error)
    }
  }

  /// All certificates, in the order of the file. A `TRUSTED CERTIFICATE` keeps its trust settings.
  ///
  /// - Parameter skipsMisplaced: skip a block that has text before its BEGIN line, instead of
  ///   throwing. This still throws if every certificate is such a block.
  func certificates(skipsMisplaced: Bool = false) throws(TLSError) -> CertificateChain {
    var found: [Certificate] = []
    for item in try items(of: .certificate, skipsMisplaced: skipsMisplaced) {
      let isTrusted: Int32 = item.label == "TRUSTED CERTIFICATE" ? 1 : 0
      // OpenSSL reads within the bytes, and returns a new object.
      let new = try unsafe decode(item) { unsafe copenssl_decode_certificate($0, $1, isTrusted) }
      found.append(unsafe Certificate(owning: new))
    }
    return CertificateChain(certificates: found)
  }

  /// All CRLs, in the order of the file. The signature of each is checked with the keys of
  /// `authorities`.
  func revocationLists(of authorities: CertificateChain) throws(TLSError) -> [RevocationList] {
    let found = try items(of: .revocationList, skipsMisplaced: false)
    if found.count > RevocationList.countMax {
      throw .unusable(path: path, reason: "contains more than \(RevocationList.countMax) CRLs")
    }
    return try RevocationList.decoding.withLock { _ throws(TLSError) in
      var crls: [RevocationList] = []
      for item in found {
        // OpenSSL reads within the bytes, and returns a new object.
        let new = try unsafe decode(item) { start, count in
          var next = unsafe start
          return unsafe d2i_X509_CRL(nil, &next, count)
        }
        crls.append(try RevocationList(unsafe CRL(owning: new), authorities, path: path))
      }
      return crls
    }
  }

  /// The first private key of the file.
  ///
  /// - Parameter leaf: the decoder tries this certificate's key type first. Without that hint,
  ///   OpenSSL 3.0 compares all its decoders with all key types, which takes longer than a
  ///   handshake.
  /// - Throws: `.encryptedKey`, `.notPEM` or `.damaged`.
  func privateKey(for leaf: Certificate? = nil) throws(TLSError) -> PrivateKey {
    let item = try items(of: .privateKey, skipsMisplaced: true)[0]
    if item.label == "ENCRYPTED PRIVATE KEY" { throw .encryptedKey(path: path) }
    // OpenSSL reads within the bytes, and returns a new object. The leaf owns its key.
    let new = try unsafe decode(item) { start, count in
      unsafe WipedMemory.during {
        unsafe copenssl_decode_key(start, count, item.label, leaf?.publicKey)
      }
    }
    return unsafe PrivateKey(owning: new)
  }

  /// A warning for each part of the file that is not read as one of `kinds`.
  func skipped(reading kinds: [Kind]) -> [TLSWarning] {
    var unread = Set(kinds)
    let skipped = items.filter { item in
      // `openssl ecparam -genkey` writes this block. It is redundant: the key names its curve too.
      if item.label == "EC PARAMETERS" { return false }
      guard let kind = item.kind, !item.isMisplaced else { return true }
      return kind == .privateKey ? unread.remove(kind) == nil : !unread.contains(kind)
    }
    return skipped.prefix(Self.warningsMax).map {
      .skipped(path: path, line: $0.line, what: $0.summary)
    }
  }

  private func items(of kind: Kind, skipsMisplaced: Bool) throws(TLSError) -> [PEMItem] {
    let all = items.filter { $0.kind == kind }
    let placed = all.filter { !$0.isMisplaced }
    if all.isEmpty {
      throw .notPEM(path: path, expected: kind.rawValue, found: items.first?.summary)
    }
    return skipsMisplaced && !placed.isEmpty ? placed : all
  }

  private func decode(
    _ item: PEMItem, _ parse: (UnsafePointer<UInt8>?, Int) -> OpaquePointer?
  ) throws(TLSError) -> OpaquePointer {
    let reason: String
    switch item.content {
    case .der(let der):
      ERR_clear_error()
      defer { ERR_clear_error() }
      // The caller takes over the object.
      if let object = unsafe der.decode(parse) { return unsafe object }
      reason = "invalid \(item.label): \(OpenSSLError.takeFirst()?.text ?? "unknown")"
    case .encrypted: throw .encryptedKey(path: path)
    case .damaged(let damage): reason = damage
    case .misplaced, .stray: reason = item.summary
    }
    throw .damaged(path: path, reason: "line \(item.line): \(reason)")
  }
}

extension PEMItem {
  /// Nil for an item that this program never reads, such as a CSR.
  var kind: PEMFile.Kind? {
    switch label {
    case "CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE": .certificate
    case "X509 CRL": .revocationList
    case "OPENSSH PRIVATE KEY": nil
    case "PKCS#11 PROVIDER URI": .privateKey
    default: label.hasSuffix("PRIVATE KEY") ? .privateKey : nil
    }
  }

  fileprivate var isMisplaced: Bool { if case .misplaced = content { true } else { false } }

  /// What the item is, and how to convert it if that helps.
  fileprivate var summary: String {
    if case .stray(let what) = content { return what }
    if isMisplaced {
      return "a block with text before its BEGIN line: from JSON or a table, extract the field "
        + "with `jq -r` or `vault ... -field=`"
    }
    if let kind { return "a \(kind.rawValue)" }
    return switch label {
    case "PKCS12": "PKCS#12: convert it with `openssl pkcs12 -in FILE -nodes`"
    case "PKCS7", "CMS": "PKCS#7: convert it with `openssl pkcs7 -print_certs [-inform DER]`"
    case "CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST":
      "a certificate signing request (CSR): use the certificate that the CA issues for it"
    default: "a block of type \(label)"
    }
  }
}

extension TLSWarning {
  /// For a file with a secret: a warning if every user can read or change it. Building the advice
  /// looks up the host's groups, so call this only to show the warning.
  static func worldAccess(to path: String, mode: UInt32) -> TLSWarning? {
    if mode & 0o006 == 0 { return nil }
    return .worldAccessibleSecret(path: path, mode: mode, advice: restrictionAdvice(for: path))
  }
}

extension Span<UInt8> {
  var isBlank: Bool {
    indices.dropFirst(byteOrderMarkLength(at: 0)).allSatisfy { self[$0] <= UInt8(ascii: " ") }
  }
}

extension FileContents {
  /// Calls `body` with the text in UTF-8. A UTF-16 file is converted into a copy that is not wiped.
  /// Any other file is read from its own buffer, which is wiped.
  func withUTF8<Result>(_ body: (Span<UInt8>) throws(TLSError) -> Result) throws(TLSError) -> Result
  {
    guard let text = utf16Text else { return try withBytes(body) }
    let bytes = Array(text.utf8)
    return try body(bytes.span)
  }
}
