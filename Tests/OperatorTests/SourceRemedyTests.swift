import Configuration
import Handover
import TestSupport
import Testing

@testable import Operator

/// The commands that refusals print, run as they are printed.
@Suite struct SourceRemedyTests: SiteWithEverySource {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let authority: Authority
  let first: Authority.Pair
  let sources: [Copied: String]

  private var slot: CertificateSlot { host.layout.slots[0] }
  private var token: String { sources[.consulToken] ?? "" }

  init() throws {
    authority = try Authority("root")
    first = try authority.issue("localhost", from: Self.date(-3), until: Self.date(20))
    sources = try Self.writeSources(trusting: authority)
    try overwrite(with: first)
    #expect(repeatSetUp() == .success)
  }

  private func firstLine() throws -> String {
    #expect(host.tick() == .success)
    return try #require(host.refusals.lines.first)
  }

  // MARK: Set-up

  @Test func oneCommandEndsTheRefusalsOfSeveralSources() throws {
    host[file: token] = "second-secret\n"
    let other = try Authority("other").pair.certificate
    for copied in [Copied.vaultAuthorities, .clientAuthorities] {
      try overwrite(copied, with: other)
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

  @Test func aMaskedSecretIsNamed() throws {
    let variables = ["CONSUL_HTTP_TOKEN_FILE": token, "CONSUL_HTTP_AUTH": "user:hunter2"]
    #expect(host.setUp("127.0.0.1:8500 -S --balancer nlb", environment: variables) == .success)
    host[file: token] = "second-secret\n"
    let line = try firstLine()
    #expect(line.contains("CONSUL_HTTP_AUTH=... ") && !line.contains("hunter2"))
    #expect(line.hasSuffix("the secret value of CONSUL_HTTP_AUTH in place of the three dots"))
  }

  @Test func withoutTheFilesCommandNoCommandIsMadeUp() throws {
    let path = host.layout.environmentFile
    host[file: path] = host.lines(in: path).joined(separator: "\n")
    host[file: token] = "second-secret\n"
    let line = try firstLine()
    #expect(try commands(in: line) == [] && line.hasSuffix("of this host, and with \(token)"))
  }

  @Test func aCommandThatALineCannotHoldIsLeftToTheDiagnosis() throws {
    let targets = (1...60).map { "--allow-target node-\($0).example.com" }.joined(separator: " ")
    let variables = ["CONSUL_HTTP_TOKEN_FILE": token]
    #expect(
      host.setUp("127.0.0.1:8500 -S --balancer nlb \(targets)", environment: variables) == .success)
    host[file: token] = "second-secret\n"
    #expect(try commands(in: firstLine()) == ["vault-redirector-diagnose"])
    let command = try #require(try commands(in: diagnosis()[0].remedy).first)
    #expect(command.utf8.count > Refusals.lineBytesMax)
    #expect(try run(command) == .success && isAtRest())
  }

  // MARK: Half a pair

  @Test func aRenewedChainForADeletedKeyIsRefused() throws {
    host[file: source.key] = nil
    #expect(try isAtRest() && !statuses().contains(.fail))
    #expect(try check().advice.map { $0.message.hasPrefix(source.certificate) } == [true])

    let renewed = try authority.issue("localhost", existingKey: first.key)
    host[file: source.certificate] = try Scratch.read(renewed.certificate)
    let line = try firstLine()
    #expect(line.contains("the key's file is missing"))
    #expect(try run(commands(in: line)[0]) == .success && isLive(renewed) && isAtRest())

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
    #expect(try run(command[0]) == .success && isLive(first) && isAtRest())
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
    #expect(command.contains(#" --cert-path="$dir"/chain.pem "#))
    #expect(command.contains(#" --key-path="$dir"/key.pem "#))
  }

  // MARK: After an undo

  @Test func aRotationThatWasUndoneIsAWarningAndNoRefusal() throws {
    let second = try authority.issue("localhost", from: Self.date(-2))
    try overwrite(with: second)
    #expect(try ticks(with: second) && host.renew(first) == .success)
    #expect(isAtRest() && host.output == [])
    #expect(try starts(with: first) && host.hasPrinted("newer than the live pair"))
    #expect(try repeatSetUp() == .success && isLive(first))
    let result = try #require(try diagnosis().last)
    #expect(result.status == .warn)
    #expect(try run(commands(in: result.remedy)[0]) == .success && isLive(second))
    #expect(try Set(statuses()) == [.ok])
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
