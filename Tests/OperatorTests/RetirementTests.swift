import Configuration
import TestSupport
import Testing

@testable import Operator

/// A host with two certificates retires the first, `source`, and keeps the second, `rsa`.
@Suite struct RetirementTests: SiteWithSource {
  private static let rsaKey = ["rsa:2048"]
  private static let consul = "https://127.0.0.1:8501 -S --balancer nlb"

  let host = FakeHost()
  let source: Authority.Pair
  let rsa: Authority.Pair
  let authority: Authority
  private var first: CertificateSlot { host.layout.slots[0] }
  private var second: CertificateSlot { host.layout.slots[1] }

  init() throws {
    authority = try Authority("root")
    source = try authority.issue("localhost", from: Self.date(-1))
    rsa = try authority.issue("localhost", key: Self.rsaKey, from: Self.date(-2))
    #expect(host.setUp("\(Self.consul) \(flags(source)) \(flags(rsa))") == .success)
  }

  private func flags(_ pair: Authority.Pair) -> String { "-c \(pair.certificate) -k \(pair.key)" }

  private func retire() -> ExitCode { host.setUp("--update \(flags(rsa))") }

  /// This leaves the host as a retirement on 4.1.0 did.
  private func retireByNamingTheCopy() -> ExitCode {
    host.setUp("--update -c \(second.chain) -k \(second.key)")
  }

  private func issueRSA(_ extensions: String = Authority.leafExtensions) throws -> Authority.Pair {
    try authority.issue("localhost", extensions: extensions, existingKey: rsa.key)
  }

  private func isServed(_ pair: Authority.Pair) throws -> Bool {
    try host.served == [[pair.certificate, pair.key].map(Scratch.read)]
  }

  private func variables(naming slot: CertificateSlot) -> [String: String] {
    ["CONSUL_CLIENT_CERT": slot.chain, "CONSUL_CLIENT_KEY": slot.key]
  }

  private func present(_ slot: CertificateSlot) {
    let assignments = variables(naming: slot).map { "\($0)=\($1)" }
    #expect(host.setUp(words: ["--update"] + assignments) == .success)
  }

  @Test(arguments: [false, true])
  func theRemainingCertificateGetsTheFirstCopy(hasKeptTheSecondCopy: Bool) throws {
    if hasKeptTheSecondCopy { #expect(retireByNamingTheCopy() == .success) }
    #expect(try retire() == .success && isInstalled(rsa) && isServed(rsa))
    #expect(!host.hasPrinted("the source \(rsa.certificate)"))
    #expect(host.variables["REDIRECTOR_CERT_SOURCE"] == rsa.certificate)
    #expect(retire() == .success && host.steps == 0)
  }

  @Test(arguments: ["--update", "\(consul) --force"])
  func aRenewalOfTheSecondCopyIsNotLost(command: String) throws {
    let renewed = try issueRSA()
    #expect(try host.renew(renewed) == .success)
    let files = host.files
    #expect(host.setUp("\(command) \(flags(rsa))") == .configuration && host.files == files)
    #expect(host.hasPrinted("Put \(second.chain) and \(second.key) in place of the source files"))
    try overwrite(rsa, with: renewed)
    #expect(try host.setUp("\(command) \(flags(rsa))") == .success && isInstalled(renewed))
  }

  @Test func withoutAnEnvironmentFileBothCopiesCountAsConfigured() throws {
    #expect(try host.renew(issueRSA()) == .success)
    host[file: host.layout.environmentFile] = nil
    #expect(host.setUp("\(Self.consul) \(flags(rsa))") == .configuration)
  }

  @Test func aDamagedSecondCopyIsNoRenewal() throws {
    #expect(try host.renew(issueRSA()) == .success)
    host[file: second.key] = ""
    #expect(try retire() == .success && isInstalled(rsa))
  }

  /// Without a record, only the dates would tell, and the retired certificate is the newer one.
  @Test func theRetiredCertificateIsNoRenewalOfTheRemainingOne() throws {
    host[file: "\(host.layout.directory)/setup.sha256"] = nil
    #expect(try host.setUp("--update --force \(flags(rsa))") == .success && isInstalled(rsa))
  }

  @Test func aNewCertificateIsComparedWithTheOneOfItsKeyType() throws {
    let fewerNames = "subjectAltName=DNS:localhost"
    let narrow = try authority.issue("localhost", extensions: fewerNames)
    #expect(try host.renew(narrow, as: .forced) == .success)
    #expect(try host.setUp("--update \(flags(issueRSA(fewerNames)))") == .lostName)
  }

  @Test func aCertificateWithAnotherKeyTypeIsComparedWithTheDroppedOne() throws {
    #expect(retireByNamingTheCopy() == .success)
    host[file: first.chain] = nil
    let narrow = try authority.issue("localhost", extensions: "subjectAltName=DNS:localhost")
    #expect(host.setUp("--update \(flags(narrow))") == .lostName)
  }

  @Test func aCopyThatIsNotConfiguredCountsAsAbsent() throws {
    #expect(try host.renew(issueRSA()) == .success)
    #expect(host.setUp("--update \(flags(source))") == .success)
    #expect(host.setUp("--update \(flags(source)) \(flags(rsa))") == .success)
    #expect(try isInstalled(rsa, slot: 1))

    let wide = try issueRSA(Authority.leafExtensions + ",DNS:retired")
    #expect(try host.renew(wide) == .success)
    #expect(host.setUp("--update \(flags(source))") == .success)
    #expect(try host.setUp("--update \(flags(source)) \(flags(issueRSA()))") == .success)
  }

  @Test func aConfiguredCertificateIsNotCheckedAgain() throws {
    let expired = try authority.issue(
      "localhost", from: Self.date(-9), until: Self.date(-1), existingKey: rsa.key)
    #expect(try host.renew(expired, as: .forced) == .success)
    #expect(try host.setUp("--update \(flags(expired))") == .success && isInstalled(expired))
  }

  @Test func clientVariablesFollowTheSecondCertificate() throws {
    present(second)
    #expect(retire() == .success)
    #expect(host.variables.filter { $0.key.contains("_CLIENT_") } == variables(naming: first))
    let play = "\(Self.consul) \(flags(rsa))"
    #expect(host.setUp(play, environment: variables(naming: second)) == .success && host.steps == 0)
  }

  @Test func aRetiredCertificateStaysTheClientsWhenTheOtherGetsItsKeyType() throws {
    present(second)
    #expect(host.setUp("--update \(flags(source))") == .success)
    try overwrite(with: issueRSA())
    #expect(host.reload() && host.setUp("--update --hold 7") == .success)
    #expect(host.variables.filter { $0.key.contains("_CLIENT_") } == variables(naming: second))
  }

  /// The remedy of a refusal, the install command, could not replace that file.
  @Test func aCertificateIsNotComparedWithOneInAnotherDirectory() throws {
    let own = FakeHost()
    own[file: own.layout.environmentFile] = "OPTIONS=\(flags(source))\n"
    let other = try Authority("other").issue("mail", extensions: "subjectAltName=DNS:mail")
    #expect(own.setUp("\(Self.consul) \(flags(other)) --force") == .success)
  }

  @Test func aCertificateThatTakesOverFromTheClientsNeedsClientAuth() throws {
    try overwrite(rsa, with: issueRSA(Authority.leafExtensions + "\nextendedKeyUsage=serverAuth"))
    #expect(host.reload())
    present(first)
    #expect(retire() == .unavailable && host.hasPrinted("reissue it with clientAuth"))
    #expect(host.discoveredWith.isEmpty)
    let withoutClient = "--unset CONSUL_CLIENT_CERT,CONSUL_CLIENT_KEY"
    #expect(
      try host.setUp("--update \(flags(rsa)) \(withoutClient)") == .success && isInstalled(rsa))
  }

  @Test func aNamedCopyStaysAlthoughTheServiceCannotReadIt() throws {
    try TestSupport.Subprocess.run("chmod", "600", second.key)
    #expect(retireByNamingTheCopy() == .success && host.isReadableByService(second.key))
    #expect(host["CERT_PATH"] == second.chain)
    #expect(host.variables["REDIRECTOR_OTHER_CERT_SOURCE"] == rsa.certificate)
  }
}
