import FoundationEssentials

/// The content for a CA file's installed copy. If the file has a private key, only its certificates
/// are returned. The copy is group-readable, so it must not contain the key.
///
/// - Throws: why the certificates beside a key cannot be used.
package func authoritiesWithoutKeys(in file: NamedBytes) throws(TLSError) -> [UInt8] {
  guard let pem = try? PEMFile(file), pem.hasPrivateKey else { return file.bytes }
  _ = try pem.certificates(skipsMisplaced: true)
  return pem.items.filter { $0.kind == .certificate }.flatMap { item -> [UInt8] in
    guard case .der(let der) = item.content else { return [] }
    return pemBlock(of: der.copiedBytes, label: item.label)
  }
}

/// Encodes `der` as a PEM block (RFC 7468 §2).
func pemBlock(of der: [UInt8], label: String = "CERTIFICATE") -> [UInt8] {
  let text = Data(der).base64EncodedString(options: [.lineLength64Characters, .endLineWithLineFeed])
  return Array("-----BEGIN \(label)-----\n\(text)\n-----END \(label)-----\n".utf8)
}

extension PEMFile {
  /// Includes keys in formats that this program cannot read, such as OpenSSH's.
  var hasPrivateKey: Bool {
    items.contains { $0.kind == .privateKey || $0.label.hasSuffix("PRIVATE KEY") }
  }

  /// OpenSSL's `TRUSTED CERTIFICATE` can restrict or forbid the use of a CA.
  var hasTrustSettings: Bool { items.contains { $0.label == "TRUSTED CERTIFICATE" } }
}
