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
      // The new root's key under another name, which is no cross-certificate.
      "K": try cross(of: new, named: "Other name", by: old),
      // The leaves of the new root, of the intermediate, and of the old root.
      "n": try new.issue("leaf"), "i": try intermediate.issue("leaf"), "o": try old.issue("leaf"),
      // A leaf that names the new root's serial number.
      "s": try new.issue("leaf", extensions: namesSerial),
    ]
  }

  /// Loads a file with these certificates, and the key of the one in lower case.
  func load(_ letters: String) throws -> TLSCredentials {
    let text = try letters.map { try Scratch.read(#require(pairs[$0]).certificate) }.joined()
    let letter = letters.first { $0.isLowercase }
    let leaf = try #require(letter.flatMap { pairs[$0] })
    return try TLSCredentials(
      certificatePath: Scratch.write(text, "chain.pem"), keyPath: leaf.key,
      roots: KnownRoots(authorities: nil, system: []))
  }

  func letters(of credentials: TLSCredentials) throws -> String {
    let known = try pairs.mapValues { try PEMFile(path: $0.certificate).certificates().leaf }
    let served = credentials.chain.certificates.compactMap { certificate in
      known.first { $0.value.isSame(as: certificate) }?.key
    }
    return String(served)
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

  @Test(arguments: ["nXON", "nXN", "iIXON", "iIXN"])
  func `serves a cross-signed root last, from every order and without a warning`(served: String)
    throws
  {
    for file in orders(of: served) {
      let credentials = try rotation.load(file)
      #expect(try rotation.letters(of: credentials) == served, "from \(file)")
      #expect(credentials.warnings(at: WallClock.now()) == [], "from \(file)")
    }
  }

  @Test(arguments: [
    ("nNOXY", "nXYNO"), ("nNNXO", "nXONN"), ("oONX", "oOXN"), ("sNXO", "sXON"),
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

  @Test func `does not blame the order once the cross-certificate has expired`() throws {
    #expect(try rotation.load("nEN").chain.brokenLink(path: "") == nil)
  }
}
