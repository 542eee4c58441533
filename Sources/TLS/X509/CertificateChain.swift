import COpenSSL

/// The certificates of one PEM file, in its order; at least one.
///
/// This folder parses certificates, keys and CRLs (`PEMFile`), predicts whether clients accept a
/// chain (`CertificateVerdict`), and decides on renewals (`PairDecision`, `AuthorityReplacement`).
/// The rest of `TLS` and `Operator` call it. Its terms:
///
/// - The *leaf* is the server's own certificate.
/// - A *path* leads from the leaf through its issuers. Its last certificate is the *top*.
/// - A *spare* is a certificate of the file that is not on the path.
/// - A *cross-certificate* has the name and key of a root, but another CA has signed it.
/// - A *known root* is one that this host trusts (`KnownRoots`).
///
/// Each pointer that is passed to OpenSSL below is safe, because `certificates` owns it and OpenSSL
/// does not keep it.
struct CertificateChain: Sendable {
  let certificates: [Certificate]

  /// The first certificate, which is the server's own once the chain is ordered.
  var leaf: Certificate { certificates[0] }

  /// The size in bytes of all subjects' names, as a handshake lists them.
  var namesBytes: Int {
    certificates.reduce(0) { sum, certificate in
      // Each name is preceded by 2 bytes of length. With nil, OpenSSL only returns the length.
      sum + 2 + max(0, Int(unsafe i2d_X509_NAME(X509_get_subject_name(certificate.pointer), nil)))
    }
  }

  var facts: [CertificateFacts] { certificates.map(\.facts) }

  /// The subjects' names (RFC 2253), by the SHA-256 of their public keys. The name alone cannot
  /// tell a CA from its successor.
  var namesByKey: [[UInt8]: String] {
    let keys = certificates.map { certificate in
      var digest = [UInt8](repeating: 0, count: 32)
      // SHA-256 writes 32 bytes.
      unsafe X509_pubkey_digest(certificate.pointer, EVP_sha256(), &digest, nil)
      return digest
    }
    return Dictionary(zip(keys, facts.map(\.subject))) { first, _ in first }
  }

  /// The names that identify the service, in no order. This is the first of these that the leaf
  /// has:
  ///
  /// 1. Its DNS names except `localhost`. IP addresses are left out, because they often differ
  ///    between the servers of one service.
  /// 2. All its alternative names.
  /// 3. Its subject.
  var serviceNames: [String] {
    let all = unsafe CertificateFacts.alternativeNames(of: leaf.pointer).map { $0.lowercased() }
    if all.isEmpty { return [leaf.facts.subject] }
    let hosts = all.filter { $0.hasPrefix("dns:") && $0 != "dns:localhost" }
    return hosts.isEmpty ? all : hosts
  }

  /// Sorts the chain: the leaf, its issuer, that issuer's issuer, and so on. The leaf is the first
  /// certificate that matches `key`. Nil if no leaf matches.
  ///
  /// - If the other certificates do not form a single path, they keep their order.
  /// - A root that has a valid cross-certificate goes last, because the server does not send it.
  ///
  /// - Parameter now: Unix time.
  func ordered(for key: PrivateKey, at now: Int64) -> CertificateChain? {
    defer { ERR_clear_error() }
    guard let owner = index(of: key) else { return nil }
    var rest = certificates
    let leaf = rest.remove(at: owner)
    // If the key's certificate is not first and has signed another, it is a CA: the operator has
    // given the CA's key by mistake.
    if owner > 0, rest.contains(where: leaf.hasSigned) { return nil }
    let crossSigned = Self.crossSignedRoots(among: rest, at: now)
    rest.removeAll { crossSigned.contains(where: $0.isSame) }
    let path = Self.path(from: leaf, throughAll: rest) ?? [leaf] + rest
    return CertificateChain(certificates: path + crossSigned)
  }

  /// Whether the file seems to have only CAs and no leaf for `key`, like certbot's `chain.pem`. A
  /// certificate with `CA:TRUE` may still be a leaf if it is self-signed or has a host name.
  func lacksLeaf(for key: PrivateKey) -> Bool {
    defer { ERR_clear_error() }
    guard index(of: key) == nil, certificates.allSatisfy(\.isAuthority) else { return false }
    let lowest = withLeafFirst.leaf
    return !lowest.isSelfSigned && lowest.hostNames.isEmpty
  }

  /// The index of the first certificate for `key`, or nil. Leaves errors in OpenSSL's queue.
  private func index(of key: PrivateKey) -> Int? {
    certificates.firstIndex { unsafe X509_check_private_key($0.pointer, key.pointer) == 1 }
  }

  /// The part of an ordered chain that a handshake sends. It omits a new root if the chain has a
  /// valid cross-certificate for that root.
  ///
  /// A client that trusts the new root has it already. Sending that root would make some client
  /// fail, whatever its position in the chain:
  ///
  /// - If it precedes its cross-certificate, an OpenSSL client with only the old root fails.
  /// - If it comes last, a Java client with only the old root fails.
  /// - If it follows the old root, a GnuTLS client with only the new root fails.
  ///
  /// After one root rotation with one cross-certificate, OpenSSL, Go, GnuTLS and Java accept the
  /// result, whichever root they trust.
  ///
  /// Known limits: in these root rotations, no order of the certificates suits every library.
  ///
  /// - Two rotations between roots of different names: GnuTLS rejects the chain if it trusts only
  ///   the newest root. Removing the older cross-certificate and the oldest root from the file
  ///   fixes that, but locks out clients that have only the oldest root.
  /// - A certificate names its issuer by the new root's serial number, as easy-rsa's do: OpenSSL
  ///   does not accept the cross-certificate as that issuer, so curl and Python need the new root.
  /// - The file has two certificates of the old root: GnuTLS rejects the chain if it trusts only
  ///   the new root. Removing one of the two certificates fixes that.
  /// - The chain exceeds the cross-certificate's path length: every client with only the old root
  ///   rejects it, and GnuTLS and Java do even with both roots.
  /// - Vault's `sign-self-issued` links two roots of one name: only Go follows that link.
  /// - Several older roots cross-sign the new root: curl and GnuTLS can reject the chain unless
  ///   they trust the issuer of the file's first cross-certificate. Only the longest-lived
  ///   cross-certificate gets an expiry alert.
  ///
  /// - Parameter now: Unix time.
  func sent(at now: Int64) -> CertificateChain {
    let others = Array(certificates.dropFirst())
    let crossSigned = Self.crossSignedRoots(among: others, at: now)
    return CertificateChain(
      certificates: [leaf] + others.filter { !crossSigned.contains(where: $0.isSame) })
  }

  private static func crossSignedRoots(among certificates: [Certificate], at now: Int64)
    -> [Certificate]
  {
    let valid = certificates.filter { $0.isValid(at: now) }
    return certificates.filter { root in valid.contains { $0.isCrossCertificate(of: root) } }
  }

  /// `leaf` and `others`, with each certificate followed by its issuer; nil unless they form one
  /// path.
  private static func path(from leaf: Certificate, throughAll others: [Certificate])
    -> [Certificate]?
  {
    var rest = others
    var path = [leaf]
    while let last = path.last, !rest.isEmpty {
      let issuer = rest.firstIndex {
        unsafe X509_check_issued($0.pointer, last.pointer) == X509_V_OK
      }
      guard let issuer else { return nil }
      path.append(rest.remove(at: issuer))
    }
    return path
  }

  func isSame(as other: CertificateChain) -> Bool {
    certificates.elementsEqual(other.certificates) { $0.isSame(as: $1) }
  }

  /// The chain's certificates that have signed `certificate`. A self-signed one is its own issuer.
  func issuers(of certificate: Certificate) -> [Certificate] {
    certificates.filter { $0.hasSigned(certificate) }
  }

  /// The certificates of a server's chain whose expiry makes clients fail, the leaf first.
  ///
  /// - Parameter now: Unix time.
  func neededByClients(at now: Int64, roots: KnownRoots) -> [Certificate] {
    let path = CertificationPath(in: self, at: now)
    var needed = path.certificates
    if let issuer = path.invalidIssuer { needed.append(issuer) }
    let causesAlarm = needed.dropFirst().contains { issuer in
      let stage = Expiring.certificate(.chain, path: "", issuer.facts).stage(at: now)
      return stage != .farOff || !issuer.isValid(at: now)
    }
    guard causesAlarm, let verified = roots.verify(self, at: now) else { return needed }
    return needed.filter { verified.contains(where: $0.isSame) }
  }

  /// The certificates that only older clients need. After a root rotation, such a client trusts
  /// only the old root, and reaches it through the new root's cross-certificate. The result omits
  /// `neededByClients`, and certificates that are not valid now.
  ///
  /// - Parameter now: Unix time.
  func neededByOlderClients(at now: Int64, roots: KnownRoots) -> [Certificate] {
    let sent = sent(at: now)
    if sent.certificates.count == certificates.count { return [] }
    let neededByAll = neededByClients(at: now, roots: roots)
    let path = sent.neededByClients(at: now, roots: roots)
    // If two roots have cross-signed each other, stop before the path returns to the first root.
    let steps = path.indices.prefix { index in
      !path[..<index].contains { $0.hasSigned(path[index]) }
    }
    return path[steps].filter { $0.isValid(at: now) && !neededByAll.contains(where: $0.isSame) }
  }

  /// This chain with its leaf first, for a caller that lacks the key. The leaf is taken to be the
  /// certificate that has signed no other.
  var withLeafFirst: CertificateChain {
    let ends = certificates.filter { candidate in
      !certificates.contains { $0 !== candidate && candidate.hasSigned($0) }
    }
    // An unused CA in the file has signed nothing either, so prefer a certificate with host names.
    guard let leaf = ends.first(where: { !$0.hostNames.isEmpty }) ?? ends.first else { return self }
    return CertificateChain(certificates: [leaf] + certificates.filter { $0 !== leaf })
  }

  /// A warning if the file has several certificates for the leaf's key, as when a renewal was
  /// appended to it. The server uses the first certificate, and cannot choose by date, because an
  /// old certificate may expire later than its renewal.
  func severalLeaves(path: String) -> TLSWarning? {
    let hasOther = certificates.contains { $0.hasSameKey(as: leaf) && !$0.isSame(as: leaf) }
    guard hasOther else { return nil }
    let served = leaf.facts
    return .severalLeaves(path: path, serial: served.serial, notAfter: served.notAfter)
  }

  /// A warning about the first certificate that is not followed by its issuer, or nil.
  ///
  /// - A root needs no issuer.
  /// - The last intermediate needs none either, because clients have its root. A leaf does need its
  ///   issuer, which is rarely a root.
  /// - The cross-signed roots that `ordered` puts last are not checked. They may be the issuer of
  ///   any earlier certificate.
  func brokenLink(path: String) -> TLSWarning? {
    let facts = self.facts
    let end = certificates.count - crossSignedRootsAtEnd
    for index in 0..<end where index == 0 || index + 1 < end {
      let certificate = unsafe certificates[index].pointer
      func isIssuer(_ other: Int) -> Bool {
        unsafe X509_check_issued(certificates[other].pointer, certificate) == X509_V_OK
      }
      if certificates[index].isSelfSigned { continue }
      // OpenSSL does not recognise the issuer if either certificate has an invalid extension. Do
      // not warn then, because `CertificateVerdict` reports the real fault.
      if certificates[index...].prefix(2).contains(where: \.hasInvalidExtension) { continue }
      if index + 1 < end, isIssuer(index + 1) { continue }
      if (end..<facts.count).contains(where: isIssuer) { continue }
      let subject = facts[index].subject
      let issuer = facts[index].issuer
      if facts.indices.contains(where: isIssuer) {
        return .chainOutOfOrder(path: path, subject: subject)
      }
      if index == 0 { return .missingIssuer(path: path, subject: subject, issuer: issuer) }
      return .gapOrSpare(
        path: path, subject: subject, issuer: issuer, next: facts[index + 1].subject)
    }
    return nil
  }

  /// The number of cross-signed roots at the chain's end. Dates are ignored, because a
  /// cross-certificate may expire while the chain is served.
  private var crossSignedRootsAtEnd: Int {
    let others = certificates.dropFirst()
    let roots = others.reversed().prefix { root in
      others.contains { $0.isCrossCertificate(of: root) }
    }
    return roots.count
  }
}
