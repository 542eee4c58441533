import Configuration
import Sys
import TestSupport
import Testing

@testable import Operator

/// The rules of `--update`.
@Suite struct UpdateTests: SiteWithEverySource {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let authority: Authority
  let first: Authority.Pair
  let sources: [FileKind: String]

  private static let consul = "127.0.0.1:8500 -S --balancer nlb --force"
  private var file: String { host.layout.environmentFile }

  init() throws {
    authority = try Authority("root")
    first = try authority.issue("localhost", from: Self.date(-1))
    sources = try Self.writeSources(trusting: authority)
    try overwrite(with: first)
    #expect(repeatSetup() == .success)
  }

  /// Whether the run exits with 64, says this, and leaves all files as they are.
  private func refuses(_ line: String, saying text: String) -> Bool {
    let files = host.files
    return host.setUp(line) == .usage && host.hasPrinted(text) && host.files == files
  }

  // MARK: Flags and sources

  @Test func onlyTheSourceThatIsNamedIsTaken() throws {
    let settings = host.variables
    let other = try Authority("other").pair.certificate
    for kind in FileKind.authorities { try overwrite(kind, with: other) }
    host[file: try #require(sources[.consulToken])] = "second-secret\n"

    // The other three stay refused, which fails the diagnosis.
    #expect(host.setUp("--update --client-ca \(sources[.clientAuthorities] ?? "")") == .unavailable)
    #expect(sources.keys.filter(isEqual) == [.clientAuthorities] && host.variables == settings)
    #expect(host.refusals.lines.count == 3)
  }

  @Test func aSourceThatIsGoneKeepsItsPath() throws {
    let settings = host.variables
    for path in sources.values + [source.certificate, source.key] { host[file: path] = nil }
    #expect(host.setUp("--update --hold 50") == .success)
    #expect(host.variables == settings.merging(["VAULT_REDIRECTOR_HOLD": "50"]) { $1 })
  }

  @Test func aChainDoesNotInheritTheStoredKey() throws {
    let renewed = try authority.issue("localhost")
    let combined = try Scratch.join(renewed.certificate, renewed.key)
    #expect(host.setUp("--update -c \(combined)") == .success)
    #expect(host.variables["REDIRECTOR_KEY_SOURCE"] == combined)
  }

  @Test(arguments: [
    "--key-path FILE", "-k FILE", "VAULT_REDIRECTOR_KEY_PATH=FILE", "--unset key-path",
  ])
  func aKeyAloneIsRefused(words: String) {
    let line = "--update " + words.replacing("FILE", with: source.key)
    #expect(refuses(line, saying: "--key-path: a key changes only together with its chain"))
    #expect(host.hasPrinted("give --cert-path too"))
  }

  @Test func aListReplacesTheWholeList() {
    #expect(host.setUp("--update --require-tag a --require-tag b --pause one,two") == .success)
    #expect(host.setUp("--update --require-tag ZONE=b --pause two") == .success)
    #expect(host["REQUIRE_TAG"] == "ZONE=b")
    #expect(host.hasPrinted("or removes: --pause=one, --require-tag=a, --require-tag=b"))
  }

  @Test func anotherBalancerBringsItsDefaults() {
    #expect(host.setUp("--update --balancer classic-elb") == .success)
    #expect(host["DRAIN_DELAY"] == "20" && host["CLUSTER_ID"] == "blue")
  }

  @Test func aDryRunAndAnEditedFileAreTreatedAsInAWholeCommand() {
    add("VAULT_REDIRECTOR_HOLD=40")
    let files = host.files
    #expect(host.setUp("--update --workers 1") == .configuration)
    #expect(host.setUp("--update --workers 1 --force --dry-run") == .success)
    #expect(host.files == files && !host.hasAskedForLock)
    #expect(host.setUp("--update --workers 1 --force") == .success)
    #expect(host["WORKERS"] == "1" && host["HOLD"] == nil && host[file: file + "~"] == files[file])
  }

  // MARK: Variables

  @Test(arguments: [
    ("CONSUL_HTTP_TOKEN_FILE=", "is empty"), ("VAULT_REDIRECTOR_HOLD=", "is empty"),
    ("CONSUL_HTTP_TOKN_FILE=/token", "would have no effect"),
    ("CONSLU_CACERT=/ca.pem", "would have no effect"),
    ("consul_cacert=/ca.pem", "would have no effect"),
    ("VAULT_REDIRECTOR_HOLDD=5", "unknown variable"),
    ("VAULT_CACERT=/ca.pem", "would have no effect"),
    ("CONSUL_HTTP_ADDR=127.0.0.1:8502", "would have no effect"),
    ("VAULT_REDIRECTOR_HOLD=5 --hold 6", "would have no effect"),
  ])
  func aVariableWithoutEffectIsRefused(words: String, reason: String) {
    #expect(refuses("--update \(words)", saying: "\(words.prefix { $0 != "=" }): \(reason)"))
  }

  @Test(arguments: [
    "--update CONSUL_HTTP_TOKEN=hunter2", "--update CONSUL_HTTP_AUTH=a:hunter2",
    "--update --hold CONSUL_HTTP_TOKEN=hunter2", "\(consul) CONSUL_HTTP_TOKEN=hunter2",
  ])
  func aSecretIsNoArgument(line: String) {
    #expect(refuses(line, saying: "other users can read an argument"))
    #expect(!host.hasPrinted("hunter2"))
  }

  @Test func aWholeCommandTakesNoVariableAsAnArgument() {
    #expect(refuses("\(Self.consul) CONSUL_NAMESPACE=a", saying: "in front of the command"))
  }

  @Test func aStoredSecretKeepsItsValue() {
    let secret = #"hunter2 "$a' \b"#
    #expect(host.setUp(Self.consul, environment: ["CONSUL_HTTP_TOKEN": secret]) == .success)
    for flags in ["--dry-run --hold 50", "--hold 50"] {
      #expect(host.setUp("--update \(flags)") == .success && !host.hasPrinted("hunter2"))
    }
    #expect(host.variables["CONSUL_HTTP_TOKEN"] == secret)
  }

  @Test func theShellsVariablesAreNotUsed() {
    #expect(host.setUp(Self.consul, environment: ["CONSUL_HTTP_TOKEN": "service"]) == .success)
    let shell = [
      "CONSUL_HTTP_TOKEN": "hunter2", "VAULT_REDIRECTOR_HOLD": "50",
      "VAULT_REDIRECTOR_DRAIN_DELAY": "60", "VAULT_TOKEN": "root", "CONSUL_HTTP_ADDR": "a:8500",
    ]
    #expect(host.setUp("--update", environment: shell) == .success && host.steps == 0)
    let noted = host.output.filter { $0.hasPrefix("note: ") }.map { $0.split(separator: " ")[3] }
    #expect(noted == ["CONSUL_HTTP_TOKEN", "VAULT_REDIRECTOR_HOLD"] && !host.hasPrinted("hunter2"))

    host.setUp("--update", environment: ["CONSUL_HTTP_TOKEN": "service"])
    #expect(!host.hasPrinted("note: "))
  }

  @Test func theNoteOnTheShellFollowsAnErrorToo() {
    host.finding = ClusterFinding(reason: "403", faults: [.consulToken])
    let shell = ["CONSUL_HTTP_TOKEN_FILE": sources[.consulToken] ?? ""]
    #expect(host.setUp("--update", environment: shell) == .unavailable)
    #expect(host.hasPrinted("note: your shell's CONSUL_HTTP_TOKEN_FILE was not used"))
  }

  // MARK: The stored command

  @Test(arguments: [true, false])
  func withoutAStoredCommandAllFlagsAreNeeded(hasFile: Bool) {
    host[file: file] = hasFile ? host.lines(in: file).joined(separator: "\n") : nil
    #expect(refuses("--update \(Self.consul)", saying: "give all flags"))
  }

  @Test func theCommandOfAnInterruptedRunIsNotKept() {
    let settings = host.variables
    var step = 0
    while host["HOLD"] == nil {
      step += 1
      host.fault = (.kill, step)
      host.setUp("--update --hold 50")
      host.fault = nil
      if host["HOLD"] == nil { host.powerCycle() }
    }
    #expect(host.setUp("--update --workers 1") == .success)
    #expect(host.variables == settings.merging(["VAULT_REDIRECTOR_WORKERS": "1"]) { $1 })
  }

  @Test(arguments: [
    (consul, seed, "--vault-seed: cannot be used with Consul's address"),
    (simplest, "127.0.0.1:8500", "--vault-seed: cannot be used with Consul's address"),
    (simplest, "--vault-addr https://a:8200", "--vault-seed: cannot be used with --vault-addr"),
    ("\(consul) --target service", "--ip", "--target: cannot be used with --ip"),
    ("\(consul) --checkid a", "--select tag", "--select: tag cannot be used with --checkid"),
    (
      "\(consul) --proxy-protocol v2 --proxy-protocol-from ::1", "--proxy-protocol off",
      "--proxy-protocol-from: has no effect without --proxy-protocol"
    ),
  ])
  func aConflictSaysWhereTheWholeCommandStands(stored: String, given: String, conflict: String) {
    #expect(host.setUp(stored + " --force") == .success)
    #expect(refuses("--update \(given)", saying: "stands at the top of \(file)"))
    #expect(refuses("\(stored) \(given)", saying: conflict))
    #expect(!host.hasPrinted("--update"))
  }

  @Test func aSeedDoesNotRemoveConsulsVariables() {
    let variables = ["CONSUL_HTTP_ADDR": "127.0.0.1:8500", "CONSUL_HTTP_TOKEN": "service"]
    #expect(host.setUp("-S --balancer nlb --force", environment: variables) == .success)
    #expect(refuses("--update \(seed)", saying: "add --unset NAME"))
    #expect(host.setUp("--update \(seed) --unset CONSUL_HTTP_ADDR") == .success)
    #expect(host.hasPrinted("removes: CONSUL_HTTP_ADDR=127.0.0.1:8500, CONSUL_HTTP_TOKEN=..."))
  }
}
