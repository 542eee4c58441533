import Sys

/// The location of the CAs that verify Consul or Vault.
package enum ServerAuthorities: Hashable, Sendable {
  case file(String)
  /// All files in and below a directory, whatever their names, as the Vault CLI reads
  /// `VAULT_CAPATH`. The path may also name a single file.
  case tree(String)
  case pem(String)
  /// A file that is about to be installed.
  case pending(NamedBytes)

  struct Contents {
    var certificates: [Certificate] = []
    /// For a directory: the error of each file that was skipped because it has no usable CA.
    var skipped: [TLSError] = []
    var warnings: [TLSWarning] = []

    fileprivate mutating func add(_ file: PEMFile) throws(TLSError) {
      certificates += try file.certificates(skipsMisplaced: true).certificates
      warnings += file.skipped(reading: [.certificate])
    }
  }

  private static let entriesMax = 4096

  /// A hash of the files, to detect changes without parsing. For a directory of public CAs, hashing
  /// takes 2 ms and parsing 40 ms.
  var digest: Int {
    var digest = Hasher()
    for path in (try? paths()) ?? [] { _ = try? Self.file(at: path, addingTo: &digest) }
    return digest.finalize()
  }

  private static func file(at path: String, addingTo digest: inout Hasher) throws(TLSError)
    -> FileContents
  {
    digest.combine(path)
    let file = try PEMFile.contents(path: path)
    digest.combine(file.count)
    // The hasher only reads the bytes, during the call.
    file.withBytes { unsafe $0.withUnsafeBytes { unsafe digest.combine(bytes: $0) } }
    return file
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

  package var path: String? {
    switch self {
    case .file(let path), .tree(let path): path
    case .pem, .pending: nil
    }
  }

  var name: String { path ?? "the value" }

  /// Reads the CAs; empty if that fails.
  var certificates: [Certificate] { (try? read().certificates) ?? [] }

  /// The self-signed CAs. `isSelfSigned` alone would miss a root with an invalid extension.
  var roots: [Certificate] { certificates.filter { $0.isSelfSigned || $0.hasSigned($0) } }

  func read() throws(TLSError) -> Contents {
    var digest = Hasher()
    return try read(addingTo: &digest)
  }

  /// - Parameter digest: hashes each file that is read, even if parsing fails, so that the result
  ///   can be compared with `self.digest`.
  func read(addingTo digest: inout Hasher) throws(TLSError) -> Contents {
    var contents = Contents()
    switch self {
    case .pem(let text):
      var scanner = PEMScanner()
      let bytes = Array(text.utf8)
      scanner.scan(text: bytes.span)
      try contents.add(PEMFile(path: name, scanner))
    case .pending(let file): try contents.add(PEMFile(file))
    case .tree(let root) where FileContents.isSpecial(root):
      for path in try paths() {
        do {
          try contents.add(PEMFile(path: path, Self.file(at: path, addingTo: &digest)))
        } catch {
          contents.skipped.append(error)
        }
      }
    case .file(let path), .tree(let path):
      try contents.add(PEMFile(path: path, Self.file(at: path, addingTo: &digest)))
    }
    return contents
  }
}
