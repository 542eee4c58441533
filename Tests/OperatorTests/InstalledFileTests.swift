import Configuration
import FoundationEssentials
import Sys
import TestSupport
import Testing

@testable import Operator

/// The diagnosis of a deleted or damaged file, and its remedy.
@Suite struct InstalledFileTests: SiteWithEverySource {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let authority: Authority
  let sources: [FileKind: String]

  init() throws {
    authority = try Authority("root")
    sources = try Self.writeSources(trusting: authority)
    try overwrite(with: authority.issue("localhost", from: Self.date(-1)))
    host.vaultUnits = [SystemdUnit(properties: ["Id": ["vault.service"], "LoadState": ["loaded"]])]
    #expect(repeatSetup() == .success)
    #expect(host.setUp("--update --passthrough-listen :8082 --pause a") == .success)
  }

  /// The whole command of this host.
  private func play() -> ExitCode {
    setUp(with: sources, pair: source, adding: "--passthrough-listen :8082 --pause a")
  }

  /// Deletes the files whose paths end like this.
  @discardableResult
  private func delete(_ names: String...) -> [String] {
    let paths = host.files.keys.filter { path in names.contains { path.hasSuffix("/" + $0) } }
    for path in paths { host[file: path] = nil }
    return paths.sorted()
  }

  private func failures() throws -> [CheckResult] {
    host.begin()
    let exitCode = try ServiceDiagnosis(host: host).run(asJSON: true)
    let json = Data(try #require(host.output.last).utf8)
    let checks = try JSONDecoder().decode(DiagnosticReport.self, from: json).checks
    let failures = checks.filter { $0.status == .fail }
    #expect(exitCode == (failures.isEmpty ? .success : .unavailable))
    return failures
  }

  private func onlyRemedy() throws -> String {
    let remedies = Set(try failures().compactMap(\.remedy))
    try #require(remedies.count == 1)
    return try #require(remedies.first)
  }

  @Test(arguments: [
    ["ca.pem"], ["consul-ca.pem"], ["client-ca.pem"], ["consul-token"], ["chain.pem"], ["key.pem"],
    ["port.conf"], ["sockets.conf"], ["consul.conf"], ["pause-redirectors.conf"],
    [SystemdUnit.passthroughSocket], ["ca.pem", "consul-token", "key.pem", "port.conf"],
  ])
  func oneCommandRestoresAllThatIsMissing(names: [String]) throws {
    let files = host.files
    let paths = names.flatMap { delete($0) }
    #expect(paths.count == names.count)
    #expect(try Set(failures().map(\.message)) == Set(paths.map { "\($0) is missing" }))
    let remedy = try onlyRemedy()
    #expect(remedy.hasSuffix("`") == !names.contains("chain.pem"))
    #expect(try run(commands(in: remedy)[0]) == .success)
    #expect(host.files.filter { !$0.key.hasSuffix("~") } == files)
    #expect(try failures().isEmpty)
  }

  @Test func theSourceOfAMissingCopyIsNotCalledFine() throws {
    delete("ca.pem")
    #expect(try !diagnosis().contains { $0.message.hasPrefix(sources[.vaultAuthorities] ?? "") })
  }

  @Test func backupsAndUnusedFilesAreNotMissed() throws {
    #expect(try host.renew(authority.issue("localhost")) == .success)
    #expect(host.setUp("--update --unset client-ca") == .success)
    host.vaultUnits = []
    #expect(delete("chain.pem~", "key.pem~", "client-ca.pem", "pause-redirectors.conf").count == 4)
    #expect(try failures().isEmpty)
  }

  @Test func aCopyWithoutItsSourceIsAskedFor() throws {
    host[file: try #require(sources[.vaultAuthorities])] = nil
    delete("ca.pem", "consul-token")
    let command = try commands(in: onlyRemedy())[0]
    #expect(command.contains("--vault-cacert /PATH/TO/ca.pem"))
    #expect(
      try run(command.replacing("/PATH/TO/ca.pem", with: authority.pair.certificate)) == .success)
    #expect(try failures().isEmpty)
  }

  @Test(arguments: ["chain.pem", "key.pem"], [true, false])
  func theRemedySaysThatARenewalIsLost(name: String, keepsKey: Bool) throws {
    let renewed = try authority.issue("localhost", existingKey: keepsKey ? source.key : nil)
    #expect(try host.renew(renewed) == .success)
    delete(name)
    let remedy = try onlyRemedy()
    #expect(remedy.contains("\(source.key), may not be the certificate that was installed"))
    #expect(try run(commands(in: remedy)[0]) == .success && isInstalled(source))
  }

  @Test func theRemedySaysThatItMayUndoGoingBack() throws {
    let slot = host.layout.slots[0]
    try overwrite(with: authority.issue("localhost"))
    #expect(host.reload())
    #expect(try host.renew(.init(certificate: slot.chain + "~", key: slot.key + "~")) == .success)
    delete("key.pem")
    #expect(try onlyRemedy().contains("may not be the certificate that was installed"))
  }

  @Test(arguments: [
    "ca.pem", "consul-ca.pem", "client-ca.pem", "consul-token", "chain.pem", "key.pem",
  ])
  func aCopyThatIsCutShortIsRestored(name: String) throws {
    let slot = host.layout.slots[0]
    let variables = "CONSUL_CLIENT_CERT=\(slot.chain) CONSUL_CLIENT_KEY=\(slot.key)"
    #expect(host.setUp("--update \(variables)") == .success)
    let files = host.files
    let path = "\(host.layout.directory)/\(name)"
    host[file: path] = files[path].map { String($0.dropLast(40)) }
    #expect(try failures().map { $0.message.hasPrefix(path) } == [true])
    #expect(try !diagnosis().contains { $0.message.contains("unchanged") })
    #expect(try run(commands(in: onlyRemedy())[0]) == .success)
    #expect(host.files.filter { !$0.key.hasSuffix("~") } == files)
  }

  @Test func aDamagedSourceIsNotNamed() throws {
    try Scratch.write("", to: source.key)
    delete("key.pem")
    let failure = try #require(try failures().first { $0.check == "installed_file" })
    #expect(failure.remedy?.contains("--key-path /PATH/TO/key.pem") == true)
  }

  @Test func theRemedyKeepsThePairToGoBackTo() throws {
    let slot = host.layout.slots[0]
    let previous = slot.paths.map { host[file: $0] }
    try overwrite(with: authority.issue("localhost"))
    #expect(host.reload())
    delete("key.pem")
    #expect(try run(commands(in: onlyRemedy())[0]) == .success)
    #expect(slot.paths.map { host[file: $0 + "~"] } == previous)
    #expect(!host.exists(slot.chain + "~.~1~"))
  }

  @Test func anAgentsOnlyKeyIsKept() throws {
    let slot = host.layout.slots[0]
    let key = try Scratch.read(authority.issue("localhost").key)
    host[file: slot.key] = key
    delete("chain.pem")
    #expect(try run(commands(in: onlyRemedy())[0]) == .success && isInstalled(source))
    #expect(host[file: slot.key + "~.~1~"] == key && !host.exists(slot.key + "~"))
    #expect(try Disk.file(at: slot.key + "~.~1~")?.permissions?.mode == 0o640)
  }

  @Test func aForcedPairIsNotCheckedAgain() throws {
    try overwrite(with: authority.issue("localhost", from: Self.date(-9), until: Self.date(-1)))
    #expect(try host.renew(source, as: .forced) == .success)
    delete("key.pem")
    #expect(try run(commands(in: onlyRemedy())[0]) == .success && isInstalled(source))
  }

  @Test func aRejectedSourceIsCheckedAlthoughItsChainIsInPlace() throws {
    try overwrite(with: authority.issue("localhost", from: Self.date(2)))
    #expect(!host.reload())
    host[file: host.layout.slots[0].chain] = host[file: source.certificate]
    let files = host.files
    let process = host.systemd.process
    let remedy = try failures().first { $0.check == "installed_file" }?.remedy
    #expect(try run(commands(in: remedy)[0]) == .unavailable)
    #expect(host.hasPrinted("the certificate is refused"))
    #expect(host.files == files && host.systemd.process == process)
  }

  @Test func aRenewalThatEndsDuringTheRunIsNotOverwritten() throws {
    let slot = host.layout.slots[0]
    let renewed = try authority.issue("localhost")
    host[file: slot.chain] = host[file: renewed.certificate]
    var files = host.files
    files[slot.key] = host[file: renewed.key]
    host.duringDiscovery = { [unowned host] in host[file: slot.key] = host[file: renewed.key] }
    #expect(play() == .temporaryFailure)
    #expect(host.output.last == "unchanged: nothing was changed")
    #expect(host.files == files && host.systemctlCalls.isEmpty)

    host.duringDiscovery = nil
    #expect(play() == .success)
    #expect(try isInstalled(renewed))
  }

  @Test(arguments: ["first-secret\nsecond-secret\n", "\u{FEFF}\r\n"])
  func aTokenThatTheDaemonRejectsIsNoRenewal(content: String) throws {
    host[file: copy(.consulToken)] = content
    #expect(try failures().contains { $0.message.hasPrefix(copy(.consulToken)) })
    #expect(!host.hasPrinted("-secret"))
    #expect(play() == .success)
    #expect(isEqual(.consulToken))
  }

  @Test func aTokenInUTF16IsARenewal() throws {
    let bytes: [UInt8] = [0xFF, 0xFE] + "second-secret\r\n".utf8.flatMap { [$0, UInt8(0)] }
    try host.perform(.remove(copy(.consulToken)))
    try host.perform(.create(copy(.consulToken), FileContent(bytes: bytes, access: .service)))
    #expect(try failures().isEmpty)
    #expect(play() == .success)
    #expect(try host.read(copy(.consulToken)) == bytes)
  }

  @Test func aServedPairThatIsAlsoTheClientsIsRestored() throws {
    let slot = host.layout.slots[0]
    let variables = "CONSUL_CLIENT_CERT=\(slot.chain) CONSUL_CLIENT_KEY=\(slot.key)"
    #expect(host.setUp("--update \(variables)") == .success)
    delete("key.pem")
    #expect(try run(commands(in: onlyRemedy())[0]) == .success && isInstalled(source))
  }

  @Test func aMissingEnvironmentFileNeedsTheWholeCommand() throws {
    host[file: host.layout.environmentFile] = nil
    #expect(try onlyRemedy() == "run vault-redirector-setup with all flags of this host")
  }

  @Test func withoutAReportOnlyFaultsArePrintedAsErrors() throws {
    let file = host.layout.environmentFile
    host[file: file] = host.lines(in: file).joined(separator: "\n")
    delete("ca.pem")
    host.begin()
    #expect(try ServiceDiagnosis(host: host).run(asJSON: false) == .noInput)
    #expect(!host.hasPrinted("equal to the service's copy"))
  }
}
