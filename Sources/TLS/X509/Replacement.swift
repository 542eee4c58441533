/// The content of a file that the caller has read, and its name for messages.
package struct NamedBytes: Hashable, Sendable {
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

/// The service's requirements for the pair in one certificate slot.
package struct PairRequirements: Sendable {
  package var policy: TLSPolicy
  package var knownRoots: ServerAuthorities?
  /// The service also presents the pair to Consul or the nodes.
  package var isClientCertificate: Bool

  package init(
    policy: TLSPolicy = .intermediate, knownRoots: ServerAuthorities? = nil,
    isClientCertificate: Bool = false
  ) {
    self.policy = policy
    self.knownRoots = knownRoots
    self.isClientCertificate = isClientCertificate
  }
}

/// A new chain and the current chain that it would replace: the input of `PairDecision`.
package struct Replacement: Sendable {
  let new: CertificateChain
  /// Where the new chain is from, for messages.
  let file: String
  /// Nil if the current chain's file is missing, or has no usable certificate.
  let current: CertificateChain?
  let roots: KnownRoots
  var isClientCertificate = false

  package var hasCurrentChain: Bool { current != nil }

  /// The current leaf's names whose clients would reject the new leaf.
  package var lostNames: [String] {
    current.map { new.leaf.namesLost(since: $0.leaf).map(\.description) } ?? []
  }
}

extension Replacement {
  /// Loads a pair from bytes instead of paths, so that the caller installs exactly what was
  /// checked.
  ///
  /// - Parameter current: nil if there is no such file.
  /// - Throws: why the service could not start with the pair.
  package init(
    chain: NamedBytes, key: NamedBytes, replacing current: [UInt8]?, for service: PairRequirements
  ) throws(TLSError) {
    let keyFile = try PEMFile(key)
    let new = try TLSCredentials(
      try PEMFile(chain), keyFile: keyFile, replacing: nil,
      roots: KnownRoots(authorities: service.knownRoots))
    try TLSContext.check(new, under: service.policy)
    self = new.replacement(of: current.flatMap(CertificateChain.init(leafFirstIn:)))
    isClientCertificate = service.isClientCertificate
  }

  /// Compares two chains without loading a key. Nil unless both files have a certificate.
  package init?(chain: NamedBytes, replacing current: [UInt8]) {
    guard let new = CertificateChain(leafFirstIn: chain.bytes),
      let current = CertificateChain(leafFirstIn: current)
    else { return nil }
    self.init(new: new, file: chain.name, current: current, roots: KnownRoots(authorities: nil))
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
