import COpenSSL
import Sys

/// A certificate chain and its key, loaded from two files and checked to belong together.
/// Immutable.
final class TLSCredentials: Sendable {
  let certificatePath: String
  let keyPath: String
  let facts: CertificateFacts

  /// All certificates of the file, leaf first. `verdict` checks this chain.
  let chain: CertificateChain
  /// The certificates that a handshake sends: `chain`, without any root for which `chain` also has
  /// a valid cross-certificate.
  let sentChain: CertificateChain
  /// The chain that was served before `chain` replaced it; nil if there was none.
  private let previousChain: CertificateChain?
  let roots: KnownRoots
  private let key: PrivateKey
  /// The permission bits of each file that contains the key, by path.
  private let keyModes: [String: UInt32]
  let skipped: [TLSWarning]

  /// Reads a chain, in any order, and a key. Both may be in one file.
  ///
  /// - Throws: why a file cannot be read or used, or that the key does not belong to the leaf.
  convenience init(
    certificatePath: String, keyPath: String, replacing old: TLSCredentials? = nil,
    roots: KnownRoots = KnownRoots(authorities: nil)
  ) throws(TLSError) {
    let keyFile = try PEMFile(path: keyPath)
    let file = certificatePath == keyPath ? keyFile : try PEMFile(path: certificatePath)
    try self.init(file, keyFile: keyFile, replacing: old, roots: roots)
  }

  init(_ file: PEMFile, keyFile: PEMFile, replacing old: TLSCredentials?, roots: KnownRoots)
    throws(TLSError)
  {
    self.roots = roots
    certificatePath = file.path
    keyPath = keyFile.path
    let isOneFile = certificatePath == keyPath
    let certificates = try file.certificates()
    key = try keyFile.privateKey(for: certificates.leaf)
    let now = WallClock.now()
    guard let chain = certificates.ordered(for: key, at: now) else {
      let keyCount = keyFile.items.count { $0.kind == .privateKey }
      throw .keyMismatch(
        certificatePath: certificatePath, keyPath: keyPath, hasMoreKeys: keyCount > 1,
        hasNoLeaf: certificates.lacksLeaf(for: key))
    }
    self.chain = chain
    sentChain = chain.sent(at: now)
    let isUnchanged = old?.chain.isSame(as: chain) ?? false
    previousChain = isUnchanged ? old?.previousChain : old?.chain
    facts = chain.leaf.facts
    if isOneFile {
      keyModes = [keyPath: keyFile.mode]
      skipped = file.skipped(reading: [.certificate, .privateKey])
      return
    }
    // Do not warn about certificates in the key file if all of them are in the chain too. Vault
    // Agent keeps the certificate beside the key, to know when to renew it.
    let repeats = (try? keyFile.certificates())?.certificates.allSatisfy { other in
      chain.certificates.contains(where: other.isSame)
    }
    let keyFileKinds: [PEMFile.Kind] =
      repeats == true ? [.privateKey, .certificate] : [.privateKey]
    // Do not warn if the chain file repeats the key. A file for HAProxy has both chain and key, and
    // the setup command makes both installed copies from that file.
    let repeatsKey = (try? file.privateKey(for: chain.leaf)).map(key.isSame) ?? false
    let chainFileKinds: [PEMFile.Kind] = repeatsKey ? [.certificate, .privateKey] : [.certificate]
    skipped = file.skipped(reading: chainFileKinds) + keyFile.skipped(reading: keyFileKinds)
    keyModes =
      repeatsKey ? [certificatePath: file.mode, keyPath: keyFile.mode] : [keyPath: keyFile.mode]
  }

  /// The certificates whose expiry would make clients reject the chain. `now` is Unix time.
  func expiring(at now: Int64) -> [Expiring] {
    let needed =
      chain.neededByClients(at: now, roots: roots)
      + chain.neededByOlderClients(at: now, roots: roots)
    return needed.map { certificate in
      .certificate(
        certificate === chain.leaf ? .leaf : .chain, path: certificatePath, certificate.facts)
    }
  }

  func verdict(at now: Int64) -> CertificateVerdict {
    CertificateVerdict(
      chain, file: certificatePath, replacing: previousChain, roots: roots, now: now)
  }

  func replacement(of current: CertificateChain?) -> Replacement {
    Replacement(new: chain, file: certificatePath, current: current, roots: roots)
  }

  func warnings(at now: Int64) -> [TLSWarning] {
    let openKeys = keyModes.sorted(by: <).compactMap(TLSWarning.worldAccess)
    return skipped + verdict(at: now).warnings + openKeys
  }

  /// Sets the certificate, chain and key that `context` uses for this type of key.
  func install(in context: OpaquePointer) throws(TLSError) {
    guard let stack = CertificateStack(Array(sentChain.certificates.dropFirst())) else {
      throw .fromErrorQueue()
    }
    ERR_clear_error()
    // The context takes its own references.
    let leaf = unsafe chain.leaf.pointer
    // If there is only the leaf, pass nil instead of an empty stack. On a connection to Consul or a
    // node, OpenSSL then completes the chain from the trusted CAs.
    let issuers = unsafe sentChain.certificates.count > 1 ? stack.pointer : nil
    defer { withExtendedLifetime(stack) {} }
    if unsafe SSL_CTX_use_cert_and_key(context, leaf, key.pointer, issuers, 1) == 1 { return }
    guard let error = OpenSSLError.takeFirst() else {
      throw .library(reason: "rejected a certificate without a reason")
    }
    let weaknesses = [SSL_R_EE_KEY_TOO_SMALL, SSL_R_CA_KEY_TOO_SMALL, SSL_R_CA_MD_TOO_WEAK]
    guard error.library == ERR_LIB_SSL, weaknesses.contains(error.reason) else {
      throw .unusable(path: certificatePath, reason: error.text)
    }
    throw try unsafe weakness(error, in: context)
  }

  /// Finds the certificate that the context's security level rejects, because OpenSSL's own error
  /// does not name it. Like OpenSSL, this tries the leaf first, and then the chain in order.
  ///
  /// OpenSSL 3.0.20 applies the level to keys and signatures, so a SHA-1 signature below the root
  /// stops the daemon from starting. OpenSSL 3.5.9 applies it only to keys, which leaves weak
  /// signatures to `CertificateVerdict`.
  private func weakness(_ error: OpenSSLError, in context: OpaquePointer) throws(TLSError)
    -> TLSError
  {
    if try unsafe accepts(leafWith: [], in: context) {
      for other in sentChain.certificates.dropFirst() {
        if try unsafe accepts(leafWith: [other], in: context) { continue }
        let facts = other.facts
        return .weakChainCertificate(
          path: certificatePath, subject: facts.subject, serial: facts.serial, reason: error.text)
      }
    }
    return .tooWeak(path: certificatePath, reason: error.text)
  }

  /// Whether the context's security level accepts the leaf with `others` as its chain. The test
  /// uses a temporary session, so that the context is not changed.
  private func accepts(leafWith others: [Certificate], in context: OpaquePointer) throws(TLSError)
    -> Bool
  {
    // The session is freed here, and takes its own references until then.
    guard let stack = CertificateStack(others), let session = unsafe SSL_new(context) else {
      throw .fromErrorQueue()
    }
    defer {
      unsafe SSL_free(session)
      withExtendedLifetime(stack) {}
      ERR_clear_error()
    }
    let leaf = unsafe chain.leaf.pointer
    return unsafe SSL_use_cert_and_key(session, leaf, key.pointer, stack.pointer, 1) == 1
  }
}
