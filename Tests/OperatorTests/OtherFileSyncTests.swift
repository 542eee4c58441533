import Configuration
import Sys
import TestSupport
import Testing

@testable import Operator

/// The sources of the CAs and of Consul's token.
@Suite struct OtherFileSyncTests: SiteWithEverySource {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let old: Authority
  let new: Authority
  let first: Authority.Pair
  let sources: [FileKind: String]

  init() throws {
    old = try Authority("old")
    new = try Authority("new")
    first = try old.issue("localhost")
    sources = try Self.writeSources(trusting: old)
    try overwrite(with: first)
    #expect(setUp(with: sources, pair: source) == .success)
  }

  @Test func theEnvironmentFilesCommandKeepsEverySource() throws {
    let names: [FileKind: String] = [
      .vaultAuthorities: "CA", .consulAuthorities: "CONSUL_CA", .clientAuthorities: "CLIENT_CA",
      .consulToken: "CONSUL_TOKEN",
    ]
    #expect(names.compactMapValues { host.variables["REDIRECTOR_\($0)_SOURCE"] } == sources)
    let before = host.files
    let copies = Dictionary(uniqueKeysWithValues: sources.keys.map { ($0, copy($0)) })
    let slot = host.layout.slots[0]
    #expect(setUp(with: copies, pair: .init(certificate: slot.chain, key: slot.key)) == .success)
    #expect(host.files == before)
    #expect(try statuses() == Array(repeating: .ok, count: 5) && check().advice == [])
  }

  @Test(arguments: FileKind.authorities)
  func aRootIsAddedByItselfAndRemovedOnlyBySetup(kind: FileKind) throws {
    try overwrite(kind, with: old.pair.certificate, new.pair.certificate)
    #expect(try ticks(with: first) && isEqual(kind))
    #expect(setUp(with: sources, pair: source) == .success && host.steps == 0)

    try overwrite(kind, with: new.pair.certificate)
    #expect(try ticks(with: first) && !isEqual(kind))
    #expect(host.refusals.lines.first?.contains("lacks: `CN=old`") == true)
    #expect(setUp(with: sources, pair: source) == .success)
    #expect(isEqual(kind) && host.refusals.lines == [])
  }

  @Test func anExpiredCAMayBeDropped() throws {
    let expired = try new.issue(
      "expired", extensions: "basicConstraints=CA:TRUE", from: Self.date(-2), until: Self.date(-1))
    try overwrite(.vaultAuthorities, with: old.pair.certificate, expired.certificate)
    #expect(try ticks(with: first) && isEqual(.vaultAuthorities))
    try overwrite(.vaultAuthorities, with: old.pair.certificate)
    #expect(try ticks(with: first) && isEqual(.vaultAuthorities))
  }

  @Test(arguments: FileKind.authorities)
  func aTruncatedFileIsRejected(kind: FileKind) throws {
    let path = try #require(sources[kind])
    host[file: path]? += String(try Scratch.read(new.pair.certificate).dropLast(60))
    #expect(try ticks(with: first) && !isEqual(kind))
    #expect(host.refusals.lines.first?.contains("\(path): is damaged") == true)
  }

  @Test func oneOverwriteBringsARootAndItsChain() throws {
    let next = try new.issue("localhost")
    try overwrite(with: next)
    #expect(try ticks(with: first) && host.refusals.lines.count == 1)
    try overwrite(.vaultAuthorities, with: old.pair.certificate, new.pair.certificate)
    #expect(try ticks(with: next) && host.refusals.lines == [])
    let renames = [copy(.vaultAuthorities), copy(.pair)].map { "rename \($0)" }
    #expect(host.operations.filter(renames.contains) == renames)
  }

  @Test func aChangedTokenIsRejectedUntilSetupCopiesIt() throws {
    let path = try #require(sources[.consulToken])
    host[file: path] = "second-secret\n"
    #expect(try starts(with: first) && !isEqual(.consulToken))
    let line = try #require(host.refusals.lines.first)
    #expect(line.contains("CONSUL_HTTP_TOKEN_FILE=\(path)") && !line.contains("secret"))
    #expect(try host.renew(first) == .success && host.refusals.lines == [line])
    #expect(setUp(with: sources, pair: source) == .success)
    #expect(isEqual(.consulToken) && host.refusals.lines == [])
    let steps = ["publish", "systemctl kill"]
    #expect(host.operations.filter(steps.contains) == steps)
  }

  @Test func aHostWithoutTheseSourcesGetsAdviceAndNoWarning() throws {
    let path = host.layout.environmentFile
    host[file: path] = host.lines(in: path).filter { !$0.contains("_CA_SOURCE") }.joined(
      separator: "\n")
    #expect(try statuses() == [.ok, .ok])
    #expect(try check().advice.first?.message.contains(copy(.vaultAuthorities)) == true)
  }

  @Test func aServiceOutsideTheGroupKeepsItsAccessToTheCAs() throws {
    host.users["front"] = (900, [900])
    host.systemd.serviceProperties["User"] = ["front"]
    let path = copy(.vaultAuthorities)
    let permissions = Permissions(owner: OwnUnitSite.owner, group: OwnUnitSite.group, mode: 0o644)
    let bytes = try #require(try host.read(path))
    try host.perform(.create(path, FileContent(bytes: bytes, access: .exactly(permissions))))
    try overwrite(.vaultAuthorities, with: old.pair.certificate, new.pair.certificate)
    #expect(try ticks(with: first) && isEqual(.vaultAuthorities))
    #expect(try host.file(at: path)?.permissions == permissions)
  }
}
