import COpenSSL
import Sys
import TestSupport
import Testing

@testable import TLS

/// Each chain is verified in the middle of 2030. Certificates begin and end on New Year's Day.
struct ChainExpiryTests {
  private static let now: Int64 = 1_909_000_000

  /// A name and a key, for which any number of certificates can be issued.
  private struct CA {
    let name: String
    let authority: Authority

    init(_ name: String) throws {
      self.name = name
      authority = try Authority(name)
    }

    func certificate(by issuer: CA? = nil, from start: Int = 2020, until end: Int) throws -> String
    {
      let extensions = """
        basicConstraints=critical,CA:TRUE
        keyUsage=critical,keyCertSign
        """
      return try (issuer ?? self).authority.issue(
        name, organization: nil, extensions: extensions, from: "\(start)0101000000Z",
        until: "\(end)0101000000Z", existingKey: authority.pair.key
      ).certificate
    }

    func leaf() throws -> String {
      try authority.issue("node", from: "20300101000000Z", until: "20310101000000Z").certificate
    }
  }

  private let root: CA

  init() throws {
    root = try CA("root")
  }

  /// The name and the last year of the CA that is reported.
  private func authority(sent: [String], trusted: [String], depth: Int32 = 100) throws -> String? {
    func read(_ paths: [String]) throws -> [Certificate] {
      try paths.flatMap { try PEMFile(path: $0).certificates().certificates }
    }
    let store = try CertificateStore(trusting: read(trusted), flags: X509_V_FLAG_PARTIAL_CHAIN)
    let chain = try read(sent)
    let context = try StoreContext(store, leaf: chain[0], untrusted: chain)
    // This keeps the pointer valid.
    defer { withExtendedLifetime(context) {} }
    try context.requireServer()
    unsafe X509_STORE_CTX_set_depth(context.pointer, depth)
    _ = try context.verify(at: Self.now)

    ERR_clear_error()
    copenssl_raise(ERR_LIB_SSL, SSL_R_UNEXPECTED_MESSAGE)
    let earlierError = ERR_peek_error()
    let expiry = unsafe ChainExpiry(of: context.pointer)
    let errors = [ERR_get_error(), ERR_get_error()]
    let result = unsafe X509_STORE_CTX_get_error(context.pointer)
    #expect(errors == [earlierError, 0])
    #expect(result == X509_V_OK)
    #expect(expiry?.leaf == chain[0].facts)
    return expiry?.authority.map {
      "\($0.commonName ?? "") \(WallClock.text($0.notAfter).prefix(4))"
    }
  }

  @Test(arguments: [(2035, "intermediate 2035"), (2045, "root 2040")])
  func theFirstCAToExpireCounts(intermediateEnd: Int, expected: String) throws {
    let intermediate = try CA("intermediate")
    let sent = try [
      intermediate.leaf(), intermediate.certificate(by: root, until: intermediateEnd),
    ]
    #expect(try authority(sent: sent, trusted: [root.certificate(until: 2040)]) == expected)
  }

  @Test func unrelatedCAsDoNotCount() throws {
    let others = try [CA("retired").certificate(until: 2032), CA("other").certificate(until: 2049)]
    let trusted = try others + [root.certificate(until: 2040)]
    #expect(try authority(sent: [root.leaf()] + others, trusted: trusted) == "root 2040")
  }

  @Test(arguments: [(2025, "root 2045"), (2035, "root 2045"), (2036, "root 2035")])
  func aReissueCountsUnlessItLeavesAGap(start: Int, expected: String) throws {
    let trusted = try [root.certificate(until: 2035), root.certificate(from: start, until: 2045)]
    let sent = try [root.leaf()]
    #expect(try authority(sent: sent, trusted: trusted) == expected)
    #expect(try authority(sent: sent, trusted: trusted.reversed()) == expected)
  }

  @Test func aRootWithTheSameNameAndAnotherKeyIsNoSuccessor() throws {
    let trusted = try [root.certificate(until: 2035), CA("root").certificate(until: 2045)]
    #expect(try authority(sent: [root.leaf()], trusted: trusted) == "root 2035")
  }

  @Test func aCrossCertificateCountsOnlyWhereItIsNeeded() throws {
    let new = try CA("new")
    let sent = try [new.leaf(), new.certificate(by: root, until: 2033)]
    let roots = try [root.certificate(until: 2035), new.certificate(until: 2045)]
    #expect(try authority(sent: sent, trusted: [roots[0]]) == "new 2033")
    #expect(try authority(sent: sent, trusted: roots) == "new 2045")
  }

  @Test func aLaterChainMustMeetTheSameParameters() throws {
    let intermediate = try CA("intermediate")
    let upper = try CA("upper")
    let sent = try [
      intermediate.leaf(), intermediate.certificate(by: root, until: 2033),
      intermediate.certificate(by: upper, from: 2032, until: 2045),
      upper.certificate(by: root, until: 2045),
    ]
    let trusted = try [root.certificate(until: 2040)]
    #expect(try authority(sent: sent, trusted: trusted) == "root 2040")
    #expect(try authority(sent: sent, trusted: trusted, depth: 1) == "intermediate 2033")
  }

  @Test func atMostFourSuccessorsAreFollowed() throws {
    let trusted = try (2030...2036).map { try root.certificate(from: $0, until: $0 + 1) }
    #expect(try authority(sent: [root.leaf()], trusted: trusted) == "root 2035")
  }

  @Test func aTrustedLeafHasNoCA() throws {
    let leaf = try root.leaf()
    #expect(try authority(sent: [leaf], trusted: [leaf]) == nil)
  }
}
