/// The content of a file that the caller has read, and its name for messages.
package struct NamedBytes {
  package let name: String
  package let bytes: [UInt8]

  package init(name: String, bytes: [UInt8]) {
    self.name = name
    self.bytes = bytes
  }
}

/// Whether a file with these bytes has a private key, even one that is encrypted or damaged.
package func containsPrivateKey(_ bytes: [UInt8]) -> Bool {
  guard let file = try? PEMFile(NamedBytes(name: "", bytes: bytes)) else { return false }
  return file.items.contains { $0.kind == .privateKey }
}

/// How a new pair compares with the chain that is live.
package struct Replacement {
  package let verdict: CertificateVerdict
  /// What a reload would do.
  package let renewal: Renewal
  /// Nil if the live file is missing, or has no usable certificate.
  package let succession: Succession?
}

extension Replacement {
  /// For a caller that installs these bytes afterwards, and so must not have them read twice.
  ///
  /// - Parameters:
  ///   - live: nil if there is no such file. One that is unusable counts as none.
  ///   - now: Unix time.
  /// - Throws: why the pair cannot be served.
  package init(
    chain: NamedBytes, key: NamedBytes, replacing live: [UInt8]?, policy: TLSPolicy,
    knownRoots: ServerAuthorities?, at now: Int64
  ) throws(TLSError) {
    let keyFile = try PEMFile(key)
    let new = try TLSCredentials(
      try PEMFile(chain), keyFile: keyFile, replacing: nil,
      roots: KnownRoots(authorities: knownRoots))
    try TLSContext.check(new, under: policy)
    self = new.replacement(of: live.flatMap(CertificateChain.init(leafFirstIn:)), at: now)
  }
}

extension CertificateChain {
  /// Nil if the file has no usable certificate.
  init?(leafFirstIn bytes: [UInt8]) {
    guard let chain = try? PEMFile(NamedBytes(name: "", bytes: bytes)).certificates() else {
      return nil
    }
    self = chain.withLeafFirst
  }
}
