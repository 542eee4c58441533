import Configuration
import Sys
import TestSupport
import Testing

@testable import Operator

/// The sources of the CAs and of Consul's token.
@Suite struct FollowOtherFilesTests: FollowedSite {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let old: Authority
  let new: Authority
  let first: Authority.Pair
  let sources: [Copied: String]

  static let authorities = [Copied.vaultAuthorities, .consulAuthorities, .clientAuthorities]

  init() throws {
    old = try Authority("old")
    new = try Authority("new")
    first = try old.issue("localhost")
    var sources = [Copied.consulToken: try Scratch.write("first-secret\n", "token")]
    for copied in Self.authorities {
      sources[copied] = try Scratch.write(Scratch.read(old.pair.certificate), "ca.pem")
    }
    self.sources = sources
    try overwrite(with: first)
    #expect(setUp(with: sources, pair: source) == .success)
  }

  private func setUp(with paths: [Copied: String], pair: Authority.Pair) -> ExitCode {
    let flags =
      "-c \(pair.certificate) -k \(pair.key) --vault-cacert \(paths[.vaultAuthorities] ?? "")"
    return host.setUp(
      "https://127.0.0.1:8501 -S --balancer nlb \(flags) --client-ca \(paths[.clientAuthorities] ?? "")",
      environment: [
        "CONSUL_CACERT": paths[.consulAuthorities] ?? "",
        "CONSUL_HTTP_TOKEN_FILE": paths[.consulToken] ?? "",
      ])
  }

  private func copy(_ copied: Copied) -> String { copied.paths(in: host.layout)[0] }

  private func isEqual(_ copied: Copied) -> Bool {
    host[file: copy(copied)] == sources[copied].flatMap { host[file: $0] }
  }

  private func overwrite(_ copied: Copied, with certificates: String...) throws {
    try Scratch.write(certificates.map(Scratch.read).joined(), to: #require(sources[copied]))
  }

  @Test func theEnvironmentFilesCommandKeepsEverySource() throws {
    for (copied, path) in sources { #expect(host.variables[copied.sourceVariables[0]] == path) }
    let before = host.files
    let copies = Dictionary(uniqueKeysWithValues: sources.keys.map { ($0, copy($0)) })
    let slot = host.layout.slots[0]
    #expect(setUp(with: copies, pair: .init(certificate: slot.chain, key: slot.key)) == .success)
    #expect(host.files == before)
    #expect(try statuses() == Array(repeating: .ok, count: 5) && check().advice == [])
  }

  @Test(arguments: authorities)
  func aRootIsAddedByItselfAndRemovedOnlyBySetUp(copied: Copied) throws {
    try overwrite(copied, with: old.pair.certificate, new.pair.certificate)
    #expect(try ticks(with: first) && isEqual(copied))
    #expect(setUp(with: sources, pair: source) == .success && host.steps == 0)

    try overwrite(copied, with: new.pair.certificate)
    #expect(try ticks(with: first) && !isEqual(copied))
    #expect(host.refusals.lines.first?.contains("have not expired: `CN=old`") == true)
    #expect(setUp(with: sources, pair: source) == .success)
    #expect(isEqual(copied) && host.refusals.lines == [])
  }

  @Test func anExpiredCAMayBeDropped() throws {
    let expired = try new.issue(
      "expired", extensions: "basicConstraints=CA:TRUE", from: Self.date(-2), until: Self.date(-1))
    try overwrite(.vaultAuthorities, with: old.pair.certificate, expired.certificate)
    #expect(try ticks(with: first) && isEqual(.vaultAuthorities))
    try overwrite(.vaultAuthorities, with: old.pair.certificate)
    #expect(try ticks(with: first) && isEqual(.vaultAuthorities))
  }

  @Test(arguments: authorities)
  func aTruncatedFileIsRefused(copied: Copied) throws {
    let path = try #require(sources[copied])
    host[file: path]? += String(try Scratch.read(new.pair.certificate).dropLast(60))
    #expect(try ticks(with: first) && !isEqual(copied))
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

  @Test func aChangedTokenIsRefusedUntilSetUpCopiesIt() throws {
    let path = try #require(sources[.consulToken])
    host[file: path] = "second-secret\n"
    #expect(try starts(with: first) && !isEqual(.consulToken))
    let line = try #require(host.refusals.lines.first)
    #expect(line.contains("CONSUL_HTTP_TOKEN_FILE=\(path)") && !line.contains("secret"))
    #expect(try host.renew(first) == .success && host.refusals.lines == [line])
    #expect(setUp(with: sources, pair: source) == .success)
    #expect(isEqual(.consulToken) && host.refusals.lines == [])
    let steps = ["publish", "systemctl restart"]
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
