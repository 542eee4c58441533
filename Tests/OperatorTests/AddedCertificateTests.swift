import Configuration
import TestSupport
import Testing

@testable import Operator

/// A second certificate must have the names of the one in use, but only when it is added.
@Suite struct AddedCertificateTests: SiteWithSource {
  private static let rsaKey = ["rsa:2048"]

  let host = FakeHost()
  let source: Authority.Pair
  /// It lacks both IP addresses.
  let narrow: Authority.Pair
  let authority: Authority

  init() throws {
    authority = try Authority("root")
    source = try authority.issue("localhost")
    narrow = try authority.issue(
      "localhost", key: Self.rsaKey, extensions: "subjectAltName=DNS:localhost")
  }

  private func flags(_ pair: Authority.Pair) -> String { "-c \(pair.certificate) -k \(pair.key)" }

  @Test func aMissingNameIsRejectedUnlessForced() throws {
    #expect(setUp() == .success)
    let files = host.files
    #expect(setUp(flags(narrow)) == .lostName && host.files == files)
    let first = host.layout.slots[0].chain
    #expect(host.hasPrinted("\(narrow.certificate) lacks IP:127.0.0.1, IP:"))
    #expect(host.hasPrinted("which \(first) has"))
    #expect(try setUp("\(flags(narrow)) --force") == .success && isInstalled(narrow, slot: 1))
    #expect(setUp(flags(narrow)) == .success && host.steps == 0)
  }

  @Test func aMissingNameIsRejectedBesideTheSecondCopyToo() throws {
    let rsa = try authority.issue("localhost", existingKey: narrow.key)
    let second = "-c \(host.layout.slots[1].chain) -k \(host.layout.slots[1].key)"
    #expect(setUp(flags(rsa)) == .success && host.setUp("--update \(second)") == .success)
    let mail = try authority.issue("mail", extensions: "subjectAltName=DNS:mail")
    #expect(host.setUp("--update \(second) \(flags(mail))") == .lostName)
  }

  /// The install command would put the added certificate in place of the first one.
  @Test(arguments: ["", "--force"])
  func aRejectedAdditionMustBeCorrected(force: String) throws {
    #expect(setUp() == .success)
    let files = host.files
    let forClients = try authority.issue(
      "localhost",
      extensions: "subjectAltName=DNS:localhost,IP:127.0.0.1,IP:::1\nextendedKeyUsage=clientAuth",
      existingKey: narrow.key)
    #expect(setUp("\(flags(forClients)) \(force)") == .unavailable && host.files == files)
    #expect(host.hasPrinted("correct it or have it issued again"))
    #expect(!host.hasPrinted("vault-redirector-install-certificate"))
  }

  @Test func theHelpSaysThatForceAddsFewerNamesAndKeepsTheActiveNodeTrusted() {
    let help = SetupArguments.help.split(whereSeparator: \.isWhitespace).joined(separator: " ")
    #expect(help.contains("add a second certificate with fewer names"))
    #expect(help.contains("stop trusting a standby (but not the active node)"))
  }

  @Test func onlyNamesAreCompared() throws {
    #expect(setUp() == .success)
    let other = try Authority("other").issue("localhost", existingKey: narrow.key)
    #expect(try setUp(flags(other)) == .success && isInstalled(other, slot: 1))
  }

  @Test func aNewHostAndARestoredCopyAreNoAddition() throws {
    #expect(setUp(flags(narrow)) == .success)
    for path in host.layout.slots[1].paths { host[file: path] = nil }
    #expect(try setUp(flags(narrow)) == .success && isInstalled(narrow, slot: 1))
  }
}
