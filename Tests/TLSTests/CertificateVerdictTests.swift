import COpenSSL
import Glibc
import TestSupport
import Testing

@testable import TLS

private let ca = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign\n"
private let names = "subjectAltName=DNS:vault.example.com,DNS:vault\n"
private let past = (from: "20200101000000Z", until: "20210101000000Z")
private let future = (from: "20400101000000Z", until: "20410101000000Z")
/// The first second of `future`.
private let futureStart: Int64 = 2_208_988_800

/// A root, and `depth - 1` intermediates below each other.
private struct Hierarchy: Sendable {
  static let all = Result { try (1...3).map { try Hierarchy(depth: $0) } }

  /// The issuing CA first, and the root last.
  let authorities: [Authority]
  let leaf: String

  init(depth: Int) throws {
    var authorities = [try Authority("Root \(depth)")]
    for level in (1..<depth).reversed() {
      authorities.insert(try Authority("CA \(level)", issuer: authorities[0]), at: 0)
    }
    self.authorities = authorities
    leaf = try authorities[0].issue("live", extensions: names).certificate
  }

  static func of(depth: Int) throws -> Hierarchy { try all.get()[depth - 1] }

  var root: String { authorities[authorities.count - 1].pair.certificate }
  /// What a server sends: the leaf at level 0, and no root.
  var files: [String] { [leaf] + authorities.dropLast().map(\.pair.certificate) }

  /// `files`, with the one at `level` issued anew. A CA keeps its name and its key.
  func files(
    changing level: Int, extensions: String? = nil, dates: (from: String, until: String)? = nil,
    key: [String] = Authority.p256, digest: String = "sha256"
  ) throws -> [String] {
    var files = files
    files[level] = try authorities[level].issue(
      level == 0 ? "new" : "CA \(level)", key: key,
      extensions: extensions ?? (level == 0 ? names : ca),
      from: dates?.from, until: dates?.until,
      existingKey: level == 0 ? nil : authorities[level - 1].pair.key, digest: digest
    ).certificate
    return files
  }
}

private func chain(_ files: [String]) throws -> CertificateChain {
  CertificateChain(
    certificates: try files.flatMap { try PEMFile(path: $0).certificates().certificates })
}

private func renewal(
  _ new: [String], of current: [String], knowing roots: String? = nil, system: [String] = [],
  at time: Int64? = nil, by caller: PairDecision.Caller = .reload
) throws -> PairDecision {
  let roots = KnownRoots(
    authorities: roots.map { .file($0) }, system: try chain(system).certificates)
  let replacement = Replacement(
    new: try chain(new), file: "new", current: try chain(current), roots: roots)
  return PairDecision(replacement, by: caller, at: time ?? now)
}

private func verdict(_ files: [String], knowing roots: String? = nil) throws -> CertificateVerdict {
  CertificateVerdict(
    try chain(files), file: "new", replacing: nil,
    roots: KnownRoots(authorities: roots.map { .file($0) }), now: now)
}

/// The common names of the certificates that have expiry alarms.
private func alarmed(_ files: [String], knowing roots: String? = nil) throws -> [String?] {
  try chain(files).neededByClients(at: now, roots: KnownRoots(authorities: roots.map { .file($0) }))
    .map(\.facts.commonName)
}

/// Read each time, because a certificate is not valid before the second in which it was created.
private var now: Int64 { Int64(time(nil)) }

extension PairDecision {
  /// The first objection, if it refuses what clients reject.
  fileprivate var rejection: CertificateVerdict.Rejection? {
    if action == .reject, case .rejected(let rejection) = objections[0] { rejection } else { nil }
  }

  fileprivate var rejectionCause: CertificateVerdict.Rejection.Cause? { rejection?.cause }
}

private func curve(_ name: String) -> [String] { ["ec", "-pkeyopt", "ec_paramgen_curve:\(name)"] }

@Suite struct CertificateVerdictTests {
  enum Fault: CaseIterable {
    case expired, notYetValid, unknownCriticalExtension, forClients
    case noName, onlyURI, onlyUPN
    case missing, notCA, noBasicConstraints, nameConstraints, pathLength

    func applies(at level: Int) -> Bool {
      switch self {
      case .expired, .notYetValid, .unknownCriticalExtension, .forClients: true
      case .noName, .onlyURI, .onlyUPN: level == 0
      case .missing, .notCA, .noBasicConstraints, .nameConstraints: level > 0
      case .pathLength: level > 1
      }
    }

    fileprivate func files(of hierarchy: Hierarchy, at level: Int) throws -> [String] {
      let usual = level == 0 ? names : ca
      let extensions: String
      switch self {
      case .expired: return try hierarchy.files(changing: level, dates: past)
      case .notYetValid: return try hierarchy.files(changing: level, dates: future)
      case .missing: return hierarchy.files.filter { $0 != hierarchy.files[level] }
      case .unknownCriticalExtension: extensions = usual + "1.3.6.1.4.1.32473.1=critical,DER:05:00"
      case .forClients: extensions = usual + "extendedKeyUsage=clientAuth"
      case .noName: extensions = "basicConstraints=CA:FALSE"
      case .onlyURI: extensions = "subjectAltName=URI:spiffe://example.com/vault"
      case .onlyUPN: extensions = "subjectAltName=otherName:msUPN;UTF8:vault@example.com"
      case .notCA: extensions = "basicConstraints=critical,CA:FALSE"
      case .noBasicConstraints: extensions = "keyUsage=critical,keyCertSign"
      case .nameConstraints: extensions = ca + "nameConstraints=critical,permitted;DNS:example.org"
      case .pathLength: extensions = "basicConstraints=critical,CA:TRUE,pathlen:0"
      }
      return try hierarchy.files(changing: level, extensions: extensions)
    }

    func cause(at level: Int) -> CertificateVerdict.Rejection.Cause {
      switch self {
      case .expired, .notYetValid: level == 0 ? .leafValidity : .missingIntermediate
      case .missing: .missingIntermediate
      case .unknownCriticalExtension: .verification(X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION)
      case .forClients: .verification(X509_V_ERR_INVALID_PURPOSE)
      case .noName, .onlyURI, .onlyUPN: .noSubjectAlternativeName
      case .notCA, .noBasicConstraints: .verification(X509_V_ERR_INVALID_CA)
      case .nameConstraints: .verification(X509_V_ERR_PERMITTED_VIOLATION)
      case .pathLength: .verification(X509_V_ERR_PATH_LENGTH_EXCEEDED)
      }
    }
  }

  static let positions = (1...3).flatMap { depth in (0..<depth).map { (depth: depth, level: $0) } }
  static let faults = positions.flatMap { depth, level in
    Fault.allCases.filter { $0.applies(at: level) }.map { ($0, depth, level) }
  }

  @Test(arguments: faults)
  func `rejects each fault at each level`(fault: Fault, depth: Int, level: Int) throws {
    let hierarchy = try Hierarchy.of(depth: depth)
    let files = try fault.files(of: hierarchy, at: level)
    for new in [files, files + [hierarchy.root]] {
      #expect(try renewal(new, of: hierarchy.files).rejectionCause == fault.cause(at: level))
    }
  }

  @Test(arguments: positions)
  func `installs a reissue at each level, also beside the expired one`(depth: Int, level: Int)
    throws
  {
    let hierarchy = try Hierarchy.of(depth: depth)
    let new = try hierarchy.files(changing: level)
    #expect(try renewal(new, of: hierarchy.files + [hierarchy.root]).action == .install)
    guard level > 0 else { return }
    let both = try hierarchy.files(changing: level, dates: past) + [new[level]]
    #expect(try renewal(both, of: hierarchy.files).action == .install)
    #expect(try verdict(both).warnings.allSatisfy { !$0.isExpiry })
    #expect(try alarmed(both).count == depth)
  }

  @Test(arguments: 1...3, 1...3)
  func `installs a move to another CA`(from: Int, to: Int) throws {
    #expect(
      try renewal(Hierarchy.of(depth: to).files, of: Hierarchy.of(depth: from).files).action
        == .install)
  }

  static let moves = (1...3).flatMap { from in (1...3).filter { $0 != from }.map { (from, $0) } }

  @Test(arguments: moves)
  func `keeps the system's trust through a change of issuer`(from: Int, to: Int) throws {
    let old = try Hierarchy.of(depth: from)
    let new = try Hierarchy.of(depth: to)
    let system = [old.root, new.root]
    #expect(try renewal(new.files, of: old.files, system: system).action == .install)
    for length in 1..<to {
      let short = Array(new.files.prefix(length))
      #expect(try renewal(short, of: old.files, system: system).rejectionCause == .lostSystemTrust)
    }
    #expect(
      try renewal(new.files, of: old.files, system: [old.root]).rejectionCause == .lostSystemTrust)
    #expect(
      try renewal(new.files, of: old.files, knowing: new.root, system: [old.root]).action
        == .install)
    // Clients of a private CA get their roots in other ways than this host.
    #expect(try renewal(new.files, of: old.files, knowing: old.root).action == .install)
  }

  @Test func `a sync takes an unknown root only in the last day`() throws {
    let old = try Hierarchy.of(depth: 2)
    let new = try Hierarchy.of(depth: 3).files
    let lastDay = try chain(old.files).leaf.facts.notAfter - 86_400
    let caller = PairDecision.Caller.sync(isCurrentFromSource: true)
    #expect(
      try renewal(new, of: old.files, system: [old.root], at: lastDay - 1, by: caller)
        .rejectionCause
        == .lostSystemTrust)
    #expect(
      try renewal(new, of: old.files, system: [old.root], at: lastDay, by: caller).action
        == .install)
  }

  @Test func `a sync waives nothing beside a current leaf that is not valid yet`() throws {
    let hierarchy = try Hierarchy.of(depth: 1)
    let current = try hierarchy.files(changing: 0, dates: future)
    let expired = try hierarchy.files(changing: 0, dates: past)
    #expect(
      try renewal(expired, of: current, by: .sync(isCurrentFromSource: true)).rejectionCause
        == .leafValidity)
  }

  @Test(arguments: [
    PairDecision.Caller.command(isForced: false), .sync(isCurrentFromSource: false),
  ])
  func `appending the missing issuers is no change of the CA`(caller: PairDecision.Caller) throws {
    let hierarchy = try Hierarchy.of(depth: 3)
    #expect(try renewal(hierarchy.files, of: [hierarchy.leaf], by: caller).action == .install)
    let other = try renewal(Hierarchy.of(depth: 1).files, of: [hierarchy.leaf], by: caller)
    #expect(other.objections.contains(.otherAuthority("CN=Root 1")))
  }

  @Test(arguments: [(curve("brainpoolP256r1"), "sha256"), (Authority.p256, "sha224")])
  func `ends Go's path at an issuing CA that the host trusts`(rootKey: [String], digest: String)
    throws
  {
    let root = try Authority("Odd root", key: rootKey)
    let issuer = try Authority("Issuing CA", issuer: root, digest: digest)
    let files = [try issuer.issue("leaf", extensions: names).certificate, issuer.pair.certificate]
    let both = try Scratch.join(issuer.pair.certificate, root.pair.certificate)
    #expect(try verdict(files, knowing: both).rejections == [])
    #expect(try verdict(files, knowing: root.pair.certificate).rejections.count == 1)
    // Go still parses all that it is sent.
    let withRoot = try verdict(files + [root.pair.certificate], knowing: both).rejections.map(
      \.cause)
    #expect(withRoot == (digest == "sha256" ? [.go(.curve, isLeaf: false)] : []))
  }

  @Test(
    arguments: [
      ("OID=DER:0500", true), ("extendedKeyUsage=serverAuth,OID", true),
      ("authorityInfoAccess=OID;URI:http://example.com", true), ("certificatePolicies=OID", false),
    ], [2_147_483_647, 2_147_483_648])
  func `rejects an arc of 2^31, except in a policy`(use: (line: String, counts: Bool), arc: Int)
    throws
  {
    let line = use.line.replacing("OID", with: "2.25.\(arc).1")
    let files = try Hierarchy.of(depth: 1).files(changing: 0, extensions: names + line)
    let isRejected = use.counts && arc > Int32.max
    #expect(
      try verdict(files).rejections.map(\.cause)
        == (isRejected ? [.go(.largeIdentifier, isLeaf: true)] : []))
  }

  @Test func `rejects more than 100 KiB of sent certificates`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let comment = "nsComment=" + String(repeating: "x", count: 9000)
    let spare = try Hierarchy.of(depth: 1).authorities[0].issue("spare", extensions: ca + comment)
      .certificate
    let fitting = hierarchy.files + Array(repeating: spare, count: 10)
    #expect(try renewal(fitting, of: hierarchy.files).action == .install)
    #expect(try renewal(fitting + [spare], of: hierarchy.files).rejectionCause == .tooLarge)
  }

  @Test func `takes an unknown root once the current leaf is in its last sixth`() throws {
    let old = try Hierarchy.of(depth: 2)
    let new = try Hierarchy.of(depth: 3)
    let end = try chain(old.files).leaf.facts.notAfter
    let sixth: Int64 = 5 * 86_400
    let early = try renewal(new.files, of: old.files, system: [old.root], at: end - sixth - 60)
    #expect(early.rejectionCause == .lostSystemTrust)
    #expect(
      try renewal(new.files, of: old.files, system: [old.root], at: end - sixth).action == .install)
    let faulty = try Fault.forClients.files(of: new, at: 0)
    #expect(
      try renewal(faulty, of: old.files, system: [old.root], at: end - sixth).rejectionCause != nil)
  }

  @Test(arguments: [
    (curve("brainpoolP256r1"), GoRule.curve), (curve("secp256k1"), .curve), (["ed448"], .leafKey),
    (["rsa-pss"], .leafKey), (curve("P-224"), .leafKey),
  ])
  func `rejects a leaf key that Go rejects, unless the current leaf has one`(
    key: [String], rule: GoRule
  ) throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let new = try hierarchy.files(changing: 0, key: key)
    #expect(try renewal(new, of: hierarchy.files).rejectionCause == .go(rule, isLeaf: true))
    #expect(try renewal(new, of: hierarchy.files(changing: 0, key: key)).action == .install)
  }

  @Test(arguments: [curve("P-256"), curve("P-384"), curve("P-521"), ["ed25519"], ["rsa:2048"]])
  func `has nothing to say about a common key`(key: [String]) throws {
    #expect(try verdict(Hierarchy.of(depth: 2).files(changing: 0, key: key)).warnings == [])
  }

  @Test(arguments: [
    (curve("brainpoolP256r1"), GoRule.curve, true), (["ed448"], .issuerKey, false),
    (curve("P-224"), nil, false),
  ])
  func `a spare CA counts only for the rules of the whole file`(
    key: [String], rule: GoRule?, countsAsSpare: Bool
  ) throws {
    let hierarchy = try Hierarchy.of(depth: 1)
    let issuer = try Authority("Odd", issuer: hierarchy.authorities[0], key: key)
    let below = try issuer.issue("new", extensions: names).certificate
    let cause = rule.map { CertificateVerdict.Rejection.Cause.go($0, isLeaf: false) }
    #expect(try verdict([below, issuer.pair.certificate]).rejections.last?.cause == cause)
    let spare = try verdict([hierarchy.leaf, issuer.pair.certificate])
    #expect(spare.rejections.last?.cause == (countsAsSpare ? cause : nil))
  }

  @Test func `warns about Must-Staple`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let files = try hierarchy.files(changing: 0, extensions: names + "tlsfeature=status_request")
    #expect(try verdict(files).warnings.map { "\($0)".contains("Must-Staple") } == [true])
    #expect(try renewal(files, of: hierarchy.files).action == .install)
  }

  /// The strict mode of OpenSSL 4 accepts basic constraints that are not critical.
  static let laxAuthorities =
    ["basicConstraints=critical,CA:TRUE"]
    + (OPENSSL_version_major() < 4 ? ["basicConstraints=CA:TRUE\nkeyUsage=keyCertSign"] : [])

  @Test(arguments: laxAuthorities)
  func `warns about a CA that only strict clients reject`(extensions: String) throws {
    let hierarchy = try Hierarchy.of(depth: 3)
    for level in 1...2 {
      let files = try hierarchy.files(changing: level, extensions: extensions)
      let subjects = try verdict(files).warnings.map {
        if case .notStrictlyValid(_, let subject, _) = $0 { subject } else { "\($0)" }
      }
      #expect(subjects == ["CN=CA \(level),O=Example"])
      #expect(try renewal(files, of: hierarchy.files).action == .install)
    }
  }

  @Test(arguments: [true, false])
  func `warns about a lone leaf without an authority key identifier`(hasIdentifier: Bool) throws {
    let hierarchy = try Hierarchy.of(depth: 1)
    let extensions = names + "authorityKeyIdentifier=\(hasIdentifier ? "keyid" : "none")"
    let files = try hierarchy.files(changing: 0, extensions: extensions)
    let verdict = try verdict(files, knowing: hierarchy.root)
    let isWarned = verdict.warnings.contains {
      if case .notStrictlyValid = $0 { true } else { false }
    }
    #expect(isWarned == !hasIdentifier && verdict.rejections == [])
  }

  @Test func `rejects a new leaf with the old CA's intermediate`() throws {
    let old = try Hierarchy.of(depth: 2).files
    #expect(try renewal([Hierarchy.of(depth: 3).leaf, old[1]], of: old).rejectionCause != nil)
  }

  /// The root of `hierarchy`, signed by an older one.
  private func crossCertificate(
    of hierarchy: Hierarchy, dates: (from: String, until: String)? = nil
  ) throws -> String {
    let root = hierarchy.authorities[hierarchy.authorities.count - 1]
    return try Authority("Older root").issue(
      "Root \(hierarchy.authorities.count)", organization: nil, extensions: ca, from: dates?.from,
      until: dates?.until, existingKey: root.pair.key
    ).certificate
  }

  @Test(arguments: 1...3)
  func `installs a chain that drops or keeps an expired cross-certificate`(depth: Int) throws {
    let hierarchy = try Hierarchy.of(depth: depth)
    let cross = try crossCertificate(of: hierarchy, dates: past)
    let new = try hierarchy.files(changing: 0)
    #expect(try renewal(new, of: hierarchy.files + [cross]).action == .install)
    #expect(try renewal(new + [cross], of: hierarchy.files + [cross]).action == .install)
    // Without a root to tell by, it could be an intermediate.
    #expect(try alarmed(new + [cross]).count == depth + 1)
    #expect(try alarmed(new + [cross], knowing: hierarchy.root).count == depth)
    #expect(try verdict(new + [cross], knowing: hierarchy.root).rejections == [])
  }

  @Test func `lets a valid cross-certificate go only if the host knows the new root`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let current = try hierarchy.files + [crossCertificate(of: hierarchy)]
    #expect(try renewal(hierarchy.files, of: current).rejectionCause != nil)
    #expect(try renewal(hierarchy.files, of: current, knowing: hierarchy.root).action == .install)
    #expect(try renewal(current + [hierarchy.root], of: current).action == .install)
  }

  @Test func `asks for a lost cross-certificate, and not for the root that the file has`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let new = hierarchy.files + [hierarchy.root]
    let current = try new + [crossCertificate(of: hierarchy)]
    let rejection = try #require(try renewal(new, of: current).rejection)
    #expect("\(rejection.warning)".contains("cross-certificate of `CN=Root 2`"))
    #expect(rejection.remedy.contains("keep the cross-certificate"))
    #expect(rejection.remedy.contains("--vault-cacert"))
    #expect(try renewal(new, of: current, knowing: hierarchy.root).action == .install)
  }

  @Test func `does not take a known intermediate for one that clients have`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let bundle = try Scratch.join(hierarchy.files[1], hierarchy.root)
    #expect(
      try renewal([hierarchy.leaf], of: hierarchy.files, knowing: bundle).rejectionCause != nil)
  }

  @Test func `raises no alarm for an expired root beside its reissue`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let expired = try hierarchy.authorities[1].issue(
      "Root 2", organization: nil, extensions: ca, from: past.from, until: past.until,
      existingKey: hierarchy.authorities[1].pair.key)
    let files = hierarchy.files + [expired.certificate, hierarchy.root]
    #expect(try verdict(files).warnings == [.invalidSpare(path: "new", subject: "CN=Root 2")])
    #expect(
      try chain(files).neededByClients(at: now, roots: KnownRoots(authorities: nil)).allSatisfy {
        $0.isValid(at: now)
      })
  }

  @Test func `waits up to an hour for a leaf`() throws {
    let hierarchy = try Hierarchy.of(depth: 1)
    let current = try hierarchy.files(changing: 0, dates: (past.from, future.until))
    let new = try hierarchy.files(changing: 0, dates: future)
    #expect(try renewal(new, of: current, at: futureStart - 3601).rejectionCause != nil)
    #expect(
      try renewal(new, of: current, at: futureStart - 3600).action == .wait(until: futureStart))
    #expect(try renewal(new, of: current, at: futureStart).action == .install)
    let faulty = try hierarchy.files(
      changing: 0, extensions: names + "extendedKeyUsage=clientAuth", dates: future)
    #expect(try renewal(faulty, of: current, at: futureStart - 8).rejectionCause != nil)
  }

  @Test func `rejects only what is worse than the current chain`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let expired = try hierarchy.files(changing: 0, dates: past)
    let forClients = try Fault.forClients.files(of: hierarchy, at: 0)
    #expect(try renewal([hierarchy.leaf], of: expired).action == .install)
    #expect(try renewal(forClients, of: forClients).action == .install)
    #expect(try renewal(expired, of: forClients).rejectionCause != nil)
  }

  @Test(arguments: [("other.example.org", true), ("vault", false), ("*.example.com", false)])
  func `skips a certificate that shares no name, even beside an expired one`(
    name: String, isSkipped: Bool
  ) throws {
    let hierarchy = try Hierarchy.of(depth: 1)
    let new = try hierarchy.files(changing: 0, extensions: "subjectAltName=DNS:\(name)")
    for current in [hierarchy.files, try hierarchy.files(changing: 0, dates: past)] {
      let warning = TLSWarning.lostNames(path: "new", names: ["vault.example.com", "vault"])
      let decision = try renewal(new, of: current)
      #expect(decision.action == (isSkipped ? .skip : .install))
      #expect(decision.objections.first == (isSkipped ? .noSharedName(warning) : nil))
    }
  }

  @Test func `only warns about what some clients reject`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let files = try hierarchy.files(changing: 0, extensions: names + "keyUsage=keyAgreement")
    let trait = "no digitalSignature in the leaf's key usage"
    #expect(try verdict(files).warnings == [.rejectedBySome(path: "new", trait: trait)])
    #expect(try renewal(files, of: hierarchy.files).action == .install)
  }

  @Test func `names a leaf without a subject by its first alternative name`() throws {
    let hierarchy = try Hierarchy.of(depth: 2)
    let leaf = try hierarchy.authorities[0].issue(
      "", organization: nil, extensions: "subjectAltName=critical,DNS:vault.example.com,DNS:vault")
    let files = [leaf.certificate, hierarchy.files[1]]
    let facts = try chain(files).leaf.facts
    #expect(facts.subject == "vault.example.com" && facts.commonName == "vault.example.com")
    #expect(try verdict(files).warnings == [])
  }

  @Test func `names PKCS7 under a certificate's label`() throws {
    let pkcs7 = try Subprocess([
      "sh", "-c", "openssl crl2pkcs7 -nocrl -certfile $0 | sed s/PKCS7/CERTIFICATE/",
      Hierarchy.of(depth: 1).leaf,
    ]).wait()
    let path = try Scratch.write(pkcs7.1, "certnew.p7b")
    let error = #expect(throws: TLSError.self) { try chain([path]) }
    #expect(error?.description.contains("PKCS#7: convert it") == true)
  }

  @Test func `does not warn about the chain repeated in the key's file`() throws {
    let fixtures = try Fixtures.shared.get()
    func skipped(beside certificates: String) throws -> [TLSWarning] {
      try TLSCredentials(
        certificatePath: fixtures.ecdsaChain, keyPath: Scratch.join(certificates, fixtures.ecdsaKey)
      ).skipped
    }
    #expect(try skipped(beside: fixtures.ecdsaChain) == [])
    #expect(try skipped(beside: fixtures.rsaChain) != [])
  }
}

@Suite struct SignatureStrengthTests {
  @Test(arguments: ["sha1", "sha224"], 0...2)
  func `another digest is rejected, unless the current chain has it`(digest: String, level: Int)
    throws
  {
    let hierarchy = try Hierarchy.of(depth: 3)
    let weak = try hierarchy.files(changing: level, digest: digest)
    let cause = CertificateVerdict.Rejection.Cause.go(.signatureAlgorithm, isLeaf: level == 0)
    #expect(try verdict(weak).rejections.map(\.cause) == [cause])
    #expect(try renewal(weak, of: hierarchy.files).rejectionCause == cause)
    #expect(
      try renewal(weak, of: hierarchy.files(changing: level, digest: digest)).action == .install)
    let weakElsewhere = try hierarchy.files(changing: level == 0 ? 1 : 0, digest: digest)
    #expect(try renewal(weak, of: weakElsewhere).rejectionCause == cause)
  }

  @Test func `a root and a spare certificate do not count`() throws {
    let root = try Authority("Old root", digest: "sha1")
    let leaf = try root.issue("leaf", extensions: names)
    let spare = try root.issue("spare", extensions: ca, digest: "sha1")
    let files = [leaf.certificate, root.pair.certificate, spare.certificate]
    #expect(try verdict(files).warnings == [])
  }

  @Test func `SHA-224 on a root does not count`() throws {
    let root = try Authority("Root", digest: "sha224")
    let leaf = try root.issue("leaf", extensions: names)
    #expect(try verdict([leaf.certificate, root.pair.certificate]).warnings == [])
  }

  @Test func `an unknown algorithm is not allowed`() throws {
    let ecdsaWithSHA256: [UInt8] = [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 2]
    let unassigned: [UInt8] = [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 99]
    let der = try chain([Hierarchy.of(depth: 1).leaf]).leaf.der
    try #require(der.contains(ecdsaWithSHA256))
    let unknown = try #require(Certificate(der: der.replacing(ecdsaWithSHA256, with: unassigned)))
    #expect(CertificateFields(unknown)?.hasAllowedSignature == false)
  }
}

/// Clients stop at the first root that they know, and take the first valid issuer that they are sent.
@Suite struct ClientsPathTests {
  private let hierarchy: Hierarchy

  init() throws { hierarchy = try Hierarchy.of(depth: 2) }

  private func strictlyRejected(_ verdict: CertificateVerdict) -> [String] {
    verdict.warnings.compactMap {
      if case .notStrictlyValid(_, let subject, _) = $0 { subject } else { nil }
    }
  }

  /// As in GoDaddy's long bundle.
  @Test(arguments: CertificateVerdictTests.laxAuthorities)
  func `a lax root above a known root does not count`(extensions: String) throws {
    let older = try Authority("Older root")
    let lax = try older.issue(
      "Older root", organization: nil, extensions: extensions, existingKey: older.pair.key)
    let cross = try older.issue(
      "Root 2", organization: nil, extensions: ca, existingKey: hierarchy.authorities[1].pair.key)
    let files = hierarchy.files + [cross.certificate, lax.certificate]
    #expect(try verdict(files, knowing: hierarchy.root).warnings == [])
    #expect(try strictlyRejected(verdict(files, knowing: lax.certificate)) == ["CN=Older root"])
    #expect(try strictlyRejected(verdict(files)) == ["CN=Older root"])
  }

  @Test(arguments: CertificateVerdictTests.laxAuthorities)
  func `a lax CA below a known root still counts`(extensions: String) throws {
    let files = try hierarchy.files(changing: 1, extensions: extensions)
    #expect(try strictlyRejected(verdict(files, knowing: hierarchy.root)) == ["CN=CA 1,O=Example"])
  }

  private func intermediate(digest: String, until end: String) throws -> String {
    try hierarchy.files(changing: 1, dates: (past.from, end), digest: digest)[1]
  }

  @Test(arguments: [true, false], [true, false])
  func `of two twins Go takes the strong one, and OpenSSL the first`(
    isWeakFirst: Bool, doesWeakLastLonger: Bool
  ) throws {
    let weak = try intermediate(
      digest: "sha1", until: doesWeakLastLonger ? future.until : future.from)
    let strong = try intermediate(
      digest: "sha256", until: doesWeakLastLonger ? future.from : future.until)
    let files = [hierarchy.leaf] + (isWeakFirst ? [weak, strong] : [strong, weak])
    #expect(try renewal(files, of: hierarchy.files).action == .install)
    let warned = try strictlyRejected(verdict(files, knowing: hierarchy.root))
    #expect(warned == (isWeakFirst ? ["CN=CA 1,O=Example"] : []))
  }

  @Test(arguments: 1...2)
  func `a weak cross-certificate of a known root does not count`(depth: Int) throws {
    let hierarchy = try Hierarchy.of(depth: depth)
    let cross = try Authority("Older root").issue(
      "Root \(depth)", organization: nil, extensions: ca,
      existingKey: hierarchy.authorities[depth - 1].pair.key, digest: "sha1")
    let files = hierarchy.files + [cross.certificate]
    #expect(try verdict(files, knowing: hierarchy.root).warnings == [])
    #expect(try renewal(files, of: hierarchy.files, system: [hierarchy.root]).action == .install)
    #expect(try verdict(files).warnings.count == 1)
  }
}

@Suite struct AddressRenewalTests {
  private func compare(current: String, new: String) throws -> (
    lost: [TLSWarning], renewal: PairDecision.Action
  ) {
    let root = try Hierarchy.of(depth: 1).authorities[0]
    let files = try [current, new].map {
      [
        try root.issue("leaf", extensions: "subjectAltName=\($0)").certificate,
        root.pair.certificate,
      ]
    }
    let verdict = CertificateVerdict(
      try chain(files[1]), file: "new", replacing: try chain(files[0]),
      roots: KnownRoots(authorities: nil), now: now)
    return (verdict.warnings, try renewal(files[1], of: files[0]).action)
  }

  private let lostAddress = TLSWarning.lostNames(path: "new", names: ["IP:192.0.2.7"])

  @Test(
    arguments: ["IP:192.0.2.7", "IP:192.0.2.7,DNS:192.0.2.7"], ["DNS:192.0.2.7", "DNS:*.0.2.7"])
  func `no DNS name replaces the only address`(current: String, new: String) throws {
    let result = try compare(current: current, new: new)
    #expect(result.lost == [lostAddress])
    #expect(result.renewal == .skip)
  }

  @Test func `is installed with a warning if another name remains`() throws {
    let result = try compare(current: "DNS:vault,IP:192.0.2.7", new: "DNS:vault,DNS:192.0.2.7")
    #expect(result.lost == [lostAddress])
    #expect(result.renewal == .install)
  }

  @Test(arguments: [
    ("DNS:192.0.2.7", "IP:192.0.2.7"), ("DNS:2001:db8::7", "IP:2001:db8::7"),
    ("DNS:192.0.2.7,IP:192.0.2.7", "IP:192.0.2.7"), ("DNS:192.0.2.7", "DNS:192.0.2.7"),
  ])
  func `a correction or the same mistake loses nothing`(current: String, new: String) throws {
    let result = try compare(current: current, new: new)
    #expect(result.lost == [])
    #expect(result.renewal == .install)
  }
}
