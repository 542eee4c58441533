import Sys
import TestSupport
import Testing

@testable import TLS

private let ca = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign\n"

/// The certificates after a root rotation, each under a letter.
private struct Rotation: Sendable {
  static let shared = Result { try Rotation() }

  let pairs: [Character: Authority.Pair]

  init() throws {
    let old = try Authority("Old root")
    let new = try Authority("New root")
    let intermediate = try Authority("Intermediate", issuer: new)
    let newest = try Authority("Newest root")
    func cross(
      of root: Authority, named name: String, by issuer: Authority, isExpired: Bool = false
    )
      throws -> Authority.Pair
    {
      try issuer.issue(
        name, organization: nil, extensions: ca, from: isExpired ? "20200101000000Z" : nil,
        until: isExpired ? "20210101000000Z" : nil, existingKey: root.pair.key)
    }
    let namesSerial = "\(Authority.leafExtensions)\nauthorityKeyIdentifier=keyid,issuer:always"
    pairs = [
      "O": old.pair, "N": new.pair, "I": intermediate.pair,
      "X": try cross(of: new, named: "New root", by: old),
      "E": try cross(of: new, named: "New root", by: old, isExpired: true),
      "Y": try cross(of: old, named: "Old root", by: new),
      // A second rotation.
      "M": newest.pair, "Z": try cross(of: newest, named: "Newest root", by: new),
      "m": try newest.issue("leaf"),
      // A cross-certificate that expires in an hour.
      "S": try old.issue(
        "New root", organization: nil, extensions: ca, from: "20200101000000Z",
        until: WallClock.text(WallClock.now() + 3600).filter { $0.isNumber || $0 == "Z" },
        existingKey: new.pair.key),
      // The new root's key under another name, which is no cross-certificate.
      "K": try cross(of: new, named: "Other name", by: old),
      // The leaves of the new root, of the intermediate, and of the old root.
      "n": try new.issue("leaf"), "i": try intermediate.issue("leaf"), "o": try old.issue("leaf"),
      // A leaf that names the new root's serial number.
      "s": try new.issue("leaf", extensions: namesSerial),
    ]
  }

  /// Loads a file with these certificates, and the key of the one in lower case.
  func load(_ letters: String, knowing roots: String = "") throws -> TLSCredentials {
    let text = try letters.map { try Scratch.read(#require(pairs[$0]).certificate) }.joined()
    let letter = letters.first { $0.isLowercase }
    let leaf = try #require(letter.flatMap { pairs[$0] })
    return try TLSCredentials(
      certificatePath: Scratch.write(text, "chain.pem"), keyPath: leaf.key,
      roots: KnownRoots(authorities: nil, system: roots.map(certificate)))
  }

  func certificate(_ letter: Character) throws -> Certificate {
    try PEMFile(path: #require(pairs[letter]).certificate).certificates().leaf
  }

  func letters(of certificates: [CertificateFacts]) throws -> String {
    let known = try pairs.keys.map { (letter: $0, facts: try certificate($0).facts) }
    return String(certificates.compactMap { facts in known.first { $0.facts == facts }?.letter })
  }

  func letters(of credentials: TLSCredentials) throws -> String {
    try letters(of: credentials.sentChain.facts)
  }

  /// Those with an expiry alarm and a metric.
  func alarmed(_ credentials: TLSCredentials, at now: Int64 = WallClock.now()) throws -> String {
    try letters(
      of: credentials.expiring(at: now).compactMap {
        if case .certificate(_, _, let facts) = $0 { facts } else { nil }
      })
  }
}

private func orders(of letters: String) -> [String] {
  if letters.count == 1 { return [letters] }
  return letters.flatMap { first in
    orders(of: letters.filter { $0 != first }).map { "\(first)\($0)" }
  }
}

@Suite struct ChainOrderTests {
  private let rotation: Rotation

  init() throws { rotation = try Rotation.shared.get() }

  @Test(arguments: ["nXO", "nX", "iIXO", "iIX"])
  func `sends no cross-signed root, from every order and without a warning`(served: String) throws {
    for file in orders(of: served + "N") {
      let credentials = try rotation.load(file)
      #expect(try rotation.letters(of: credentials) == served, "from \(file)")
      #expect(credentials.warnings(at: WallClock.now()) == [], "from \(file)")
    }
  }

  @Test(arguments: [
    ("nNOXY", "nXY"), ("nNNXO", "nXO"), ("oONX", "oOX"), ("sNXO", "sXO"), ("mMZNXO", "mZXO"),
  ])
  func `has no warning for other files of a rotation`(file: String, served: String) throws {
    let credentials = try rotation.load(file)
    #expect(try rotation.letters(of: credentials) == served)
    #expect(credentials.warnings(at: WallClock.now()) == [])
  }

  @Test(arguments: ["nNEO", "nNE", "nNO", "nON", "nXO", "nNKO", "iIN"])
  func `keeps the order without a root and its valid cross-certificate`(file: String) throws {
    #expect(try rotation.letters(of: rotation.load(file)) == file)
  }

  @Test func `still warns about a missing intermediate`() throws {
    let warnings = try rotation.load("iNXO").warnings(at: WallClock.now())
    let issuers = warnings.map {
      if case .missingIssuer(_, _, let issuer) = $0 { issuer } else { "\($0)" }
    }
    #expect(issuers == ["CN=Intermediate,O=Example"])
  }

  @Test(arguments: [
    ("nNXO", "nNXO"), ("nNX", "nNX"), ("iINXO", "iINXO"), ("sNXO", "sNXO"), ("mMZNXO", "mMZXO"),
    // No client needs the other direction.
    ("nNOXY", "nNX"), ("oONX", "oO"),
  ])
  func `watches a cross-certificate that older clients need`(file: String, alarmed: String) throws {
    #expect(try rotation.alarmed(rotation.load(file)) == alarmed)
  }

  @Test(arguments: [("", true), ("O", true), ("N", false), ("ON", false)])
  func `raises the alarm of a file without the new root`(known: String, isAlarmed: Bool) throws {
    for file in ["nNSO", "nSO"] {
      #expect(try rotation.alarmed(rotation.load(file, knowing: known)).contains("S") == isAlarmed)
    }
  }

  @Test func `an expired cross-certificate is only a warning, which names its clients`() throws {
    let later = WallClock.now() + 7200
    let credentials = try rotation.load("nNSO")
    #expect(try rotation.alarmed(credentials, at: later) == "nN")
    let verdict = credentials.verdict(at: later)
    #expect(verdict.rejections == [] && verdict.warnings.count == 1)
    let warning = try #require(verdict.warnings.first)
    #expect(
      !warning.isExpiry && "\(warning)".contains("clients that have only the older root need"))
  }

  @Test func `does not blame the order once the cross-certificate has expired`() throws {
    #expect(try rotation.load("nEN").chain.brokenLink(path: "") == nil)
  }
}
