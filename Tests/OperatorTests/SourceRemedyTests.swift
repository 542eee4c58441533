import Configuration
import Handover
import Sys
import TestSupport
import Testing

@testable import Operator

/// The commands that refusals print, run as they are printed.
@Suite struct SourceRemedyTests: SiteWithEverySource {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let authority: Authority
  let first: Authority.Pair
  let end = Self.date(20)
  let sources: [FileKind: String]

  private var slot: CertificateSlot { host.layout.slots[0] }
  private var token: String { sources[.consulToken] ?? "" }

  init() throws {
    authority = try Authority("root")
    first = try authority.issue("localhost", from: Self.date(-3), until: end)
    sources = try Self.writeSources(trusting: authority)
    try overwrite(with: first)
    #expect(repeatSetup() == .success)
  }

  private func firstLine() throws -> String {
    #expect(host.tick() == .success)
    return try #require(host.refusals.lines.first)
  }

  // MARK: Set-up

  @Test func oneCommandEndsTheRejectionsOfSeveralSources() throws {
    host[file: token] = "second-secret\n"
    let other = try Authority("other").pair.certificate
    for kind in [FileKind.vaultAuthorities, .clientAuthorities] {
      try overwrite(kind, with: other)
    }
    let settings = host.variables
    let command = try commands(in: firstLine())
    #expect(try host.refusals.lines.map(commands) == [command, command, command])
    #expect(try run(command[0]) == .success && isAtRest())
    #expect(sources.keys.allSatisfy(isEqual) && host.variables == settings)
  }

  @Test func aVariableThatReadsTheCopyInPlaceKeepsIt() throws {
    let copy = copy(.vaultAuthorities)
    #expect(
      setUp(with: sources.merging([.consulAuthorities: copy]) { $1 }, pair: source) == .success)
    try overwrite(.vaultAuthorities, with: Authority("other").pair.certificate)
    #expect(try run(commands(in: firstLine())[0]) == .success && isAtRest())
    #expect(isEqual(.vaultAuthorities) && host.variables["CONSUL_CACERT"] == copy)
  }

  @Test func aRemedyKeepsASecretWithoutNamingIt() throws {
    let variables = ["CONSUL_HTTP_TOKEN_FILE": token, "CONSUL_HTTP_AUTH": "user:hunter2"]
    let line = "127.0.0.1:8500 -S --balancer nlb --force"
    #expect(host.setUp(line, environment: variables) == .success)
    host[file: token] = "second-secret\n"
    let command = try commands(in: firstLine())
    #expect(command == ["vault-redirector-setup --update CONSUL_HTTP_TOKEN_FILE=\(token)"])
    #expect(try run(command[0]) == .success && isEqual(.consulToken) && isAtRest())
    #expect(host.variables["CONSUL_HTTP_AUTH"] == "user:hunter2")
  }

  @Test func aRemedyNamesTheVariableThatTheHostHas() throws {
    let path = try #require(sources[.vaultAuthorities])
    #expect(setUp("--force", environment: ["BAO_CACERT": path]) == .success)
    try overwrite(.vaultAuthorities, with: Authority("other").pair.certificate)
    let command = try commands(in: firstLine())
    #expect(command == ["vault-redirector-setup --update BAO_CACERT=\(path)"])
    #expect(try run(command[0]) == .success && isEqual(.vaultAuthorities) && isAtRest())
  }

  @Test(arguments: [0, 1])
  func theRemedyForOnePairKeepsTheOther(slot: Int) throws {
    let rsa = try authority.issue("localhost", key: ["rsa:2048"])
    #expect(setUp("-c \(rsa.certificate) -k \(rsa.key) --force") == .success)
    let settings = host.variables
    let renewed =
      try slot == 0 ? authority.issue("localhost") : authority.issue("localhost", key: ["rsa:2048"])
    try overwrite(slot == 0 ? source : rsa, with: renewed)
    host.sourceDistrust = .everyoneMayWrite(directory: "/srv")
    let command = try commands(in: firstLine())[0]
    host.sourceDistrust = nil
    #expect(try run(command) == .success && host.variables == settings)
    #expect(
      try isInstalled(renewed, slot: slot) && isInstalled(slot == 0 ? rsa : first, slot: 1 - slot))
  }

  @Test func setupsNoteOnTheTokenHasItsCommand() throws {
    let note = host.output.joined().split(separator: "\n").first { $0.contains("copy of \(token)") }
    host[file: token] = "second-secret\n"
    #expect(try run(commands(in: note.map(String.init))[0]) == .success && isEqual(.consulToken))
  }

  @Test func theAdviceOnAMovedSourceHasItsCommand() throws {
    let moved = Scratch.file("moved")
    host[file: moved + "/consul-token"] = host[file: token]
    host[file: token] = nil
    let command = try commands(in: check().advice.first?.remedy)[0]
    #expect(try run(command.replacing("/PATH/TO", with: moved)) == .success)
    #expect(host.variables["REDIRECTOR_CONSUL_TOKEN_SOURCE"] == moved + "/consul-token")
    #expect(try check().advice == [])
  }

  @Test func withoutTheFilesCommandNoCommandIsMadeUp() throws {
    let path = host.layout.environmentFile
    host[file: path] = host.lines(in: path).joined(separator: "\n")
    host[file: token] = "second-secret\n"
    let line = try firstLine()
    #expect(try commands(in: line) == [] && line.hasSuffix("of this host, and with \(token)"))
  }

  @Test func aCommandThatALineCannotHoldIsLeftToTheDiagnosis() throws {
    let token =
      Scratch.directory + String(repeating: "/../\(fileName(of: Scratch.directory))", count: 60)
      + "/long"
    try Scratch.write("first-secret\n", to: token)
    #expect(host.setUp("--update CONSUL_HTTP_TOKEN_FILE=\(token)") == .success)
    try Scratch.write("second-secret\n", to: token)
    #expect(try commands(in: firstLine()) == ["vault-redirector-diagnose"])
    let command = try #require(
      try commands(in: diagnosis().first { $0.status == .fail }?.remedy).first)
    #expect(command.utf8.count > Refusals.lineBytesMax)
    #expect(try run(command) == .success && isAtRest())
  }

  // MARK: Half a pair

  @Test func aRenewedChainForADeletedKeyIsRejected() throws {
    host[file: source.key] = nil
    #expect(try isAtRest() && !statuses().contains(.fail))
    #expect(try check().advice.map { $0.message.hasPrefix(source.certificate) } == [true])

    let renewed = try authority.issue("localhost", existingKey: first.key)
    host[file: source.certificate] = try Scratch.read(renewed.certificate)
    let line = try firstLine()
    #expect(line.contains("the key's file is missing"))
    #expect(try run(commands(in: line)[0]) == .success && isInstalled(renewed) && isAtRest())

    // The chain is unchanged, and no longer the live one.
    #expect(try host.renew(first) == .success && isAtRest())
  }

  @Test func everySourceThatIsGoneGetsAdvice() throws {
    for path in sources.values { host[file: path] = nil }
    host[file: source.certificate] = nil
    #expect(try isAtRest() && check().advice.count == 5)
  }

  @Test func aKeyCanWaitForItsCertificate() throws {
    let next = try authority.issue("localhost")
    host[file: source.key] = try Scratch.read(next.key)
    let command = try commands(in: firstLine())
    #expect(command == ["vault-redirector-install-certificate \(slot.chain) \(slot.key)"])
    #expect(try run(command[0]) == .success && isInstalled(first) && isAtRest())
    try overwrite(with: next)
    #expect(try ticks(with: next))
  }

  @Test(arguments: [true, false])
  func aPathThatAnotherProgramMayUseGetsANewSource(isReadable: Bool) throws {
    try overwrite(with: authority.issue("mail", extensions: "subjectAltName=DNS:mail"))
    if !isReadable {
      host.sourceFailure = .unreadable(path: source.key, .notRegular(kind: "a FIFO"))
    }
    #expect(host.tick() == .success)
    let command = try commands(in: host.refusals.lines.last)[0]
    #expect(command.contains(#"cp \#(slot.chain) \#(slot.key) "$dir" && "#))
    #expect(command.hasSuffix(#" --update --cert-path "$dir"/chain.pem --key-path "$dir"/key.pem"#))
  }

  // MARK: After an undo

  @Test(arguments: [true, false])
  func aRotationThatWasUndoneIsAWarningAndNoRejection(keepsEnd: Bool) throws {
    let second = try authority.issue(
      "localhost", from: Self.date(-2), until: keepsEnd ? end : Self.date(30))
    try overwrite(with: second)
    #expect(try ticks(with: second) && host.renew(first) == .success)
    #expect(isAtRest() && host.output == [])
    #expect(try starts(with: first) && host.hasPrinted("newer than the live pair"))
    #expect(try repeatSetup() == .success && isInstalled(first))
    let result = try #require(try diagnosis().last)
    #expect(result.status == .warn)
    #expect(try run(commands(in: result.remedy)[0]) == .success && isInstalled(second))
    #expect(try Set(statuses()) == [.ok])
  }

  @Test func theInstallCommandSaysWhatItInstalls() throws {
    let openssl = try Subprocess(["openssl", "x509", "-noout", "-serial", "-in", first.certificate])
      .wait()
    try host.renew(authority.issue("localhost"))
    #expect(try host.renew(first) == .success)
    let line = try #require(host.output.first { $0.hasPrefix("serial=") }).split(separator: ",")
    #expect(line[0] == trimmed(openssl.output))
    #expect(line[1].filter(\.isNumber) + "Z" == end)
  }

  enum Source: CaseIterable { case backdated, endsEarlier, unacceptable }

  @Test(arguments: Source.allCases)
  func aSourceThatIsNotPlainlyBetterRaisesNoWarning(kind: Source) throws {
    let pair =
      switch kind {
      case .backdated: try authority.issue("localhost", from: Self.date(-4))
      case .endsEarlier: try authority.issue("localhost", until: Self.date(10))
      case .unacceptable: try Authority("unknown").issue("localhost")
      }
    try overwrite(with: pair)
    #expect(try host.renew(first) == .success && Set(statuses()) == [.ok])
    #expect(try starts(with: first) && host.output == [])
  }
}
