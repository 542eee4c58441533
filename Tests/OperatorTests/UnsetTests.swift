import Configuration
import Sys
import TestSupport
import Testing

@testable import Operator

/// Set-up removes a setting only when it is told to, and every run says what it takes away.
@Suite struct UnsetTests: SiteWithSource {
  let host = FakeHost()
  let source = Authority.Pair(certificate: Scratch.file("chain.pem"), key: Scratch.file("key.pem"))
  let authority: Authority

  private static let consul = "127.0.0.1:8500 -S --balancer nlb"
  private var file: String { host.layout.environmentFile }

  init() throws { authority = try Authority("root") }

  /// Whether the run exits with this code, says this, and changes nothing.
  private func refuses(
    _ line: String, environment: [String: String] = [:], with code: ExitCode, saying text: String
  ) -> Bool {
    let files = host.files
    let systemd = host.systemd
    return host.setUp(line, environment: environment) == code && host.hasPrinted(text)
      && host.files == files && host.systemd == systemd
  }

  /// What the last run has printed between its first two backticks.
  private var printedRemedy: String {
    String(host.output.joined().split(separator: "`").dropFirst().first ?? "")
  }

  // MARK: The refusal

  @Test(arguments: ["", " --dry-run"])
  func aCommandThatDropsASettingIsRefused(mode: String) {
    host.setUp(simplest)
    #expect(host.setUp("--update --passthrough-listen :8082 --pause a") == .success)
    let text = "this command would drop --passthrough-listen, --pause. "
    #expect(refuses(simplest + mode, with: .configuration, saying: text))
    #expect(!host.hasPrinted("--update") && host.discoveredWith.isEmpty)

    #expect(printedRemedy == "--unset passthrough-listen,pause")
    #expect(host.setUp("\(simplest) \(printedRemedy)") == .success && host.warnings.isEmpty)
    #expect(host.systemd.process?.ports == [8080] && host[file: file + "~"] == nil)
    #expect(host.setUp(simplest) == .success && host.steps == 0)
  }

  @Test func theRefusalAlsoNamesWhatWouldBeReplaced() {
    let variables = ["CONSUL_CACERT": authority.pair.certificate, "CONSUL_HTTP_TOKEN": "hunter2"]
    host.setUp("https://127.0.0.1:8501 -S --balancer nlb", environment: variables)
    let copy = FileKind.consulAuthorities.paths(in: host.layout)[0]
    let text =
      "would drop CONSUL_CACERT. In all, it would replace or drop: CONSUL_CACERT=\(copy), "
      + "CONSUL_HTTP_TOKEN=..., https://127.0.0.1:8501, the source \(authority.pair.certificate). "
    let next = ["CONSUL_HTTP_TOKEN": "hunter3"]
    #expect(refuses(Self.consul, environment: next, with: .configuration, saying: text))
    #expect(!host.hasPrinted("hunter"))
  }

  @Test func aDroppedAddressOfConsulCanBeUnset() {
    let play = "\(simplest) -S"
    #expect(host.setUp(play) == .success)
    #expect(host.setUp("--update 127.0.0.1:8500 --unset vault-seed") == .success)
    #expect(refuses(play, with: .configuration, saying: "would drop CONSUL_HOST_PORT. "))
    #expect(host.setUp("\(play) \(printedRemedy)") == .success)
    #expect(host.variables["OPTIONS"] == "")
  }

  @Test func anotherValueIsNoDrop() {
    host.setUp("\(simplest) --hold 50")
    #expect(host.setUp(simplest, environment: ["VAULT_REDIRECTOR_HOLD": "40"]) == .success)
    #expect(host.warnings == ["warning: this command replaces or drops: --hold=50"])
  }

  @Test(arguments: ["VAULT_CACERT", "BAO_CACERT", "VAULT_CAPATH"])
  func anotherSpellingIsNoLoss(variable: String) {
    let authorities = authority.pair.certificate
    if variable == "VAULT_CAPATH" { host.readable = [authorities] }
    #expect(host.setUp(simplest, environment: [variable: authorities]) == .success)
    let files = host.files
    #expect(host.setUp("--update --vault-cacert \(authorities)") == .success)
    #expect(host.setUp(simplest, environment: [variable: authorities]) == .success)
    #expect(host.files == files && host.warnings.isEmpty)
  }

  @Test func consulsAddressHasTwoSpellingsAndItsTokenTwoSettings() throws {
    let file = ["CONSUL_HTTP_TOKEN_FILE": try Scratch.write("service", "token")]
    host.setUp(Self.consul, environment: file)
    let address = ["CONSUL_HTTP_ADDR": "127.0.0.1:8500"]
    #expect(host.setUp("-S --balancer nlb", environment: file.merging(address) { $1 }) == .success)
    #expect(host.variables["CONSUL_HTTP_ADDR"] == "127.0.0.1:8500")
    let text = "would drop CONSUL_HTTP_TOKEN_FILE. "
    #expect(
      refuses(
        Self.consul, environment: ["CONSUL_HTTP_TOKEN": "admin"], with: .configuration, saying: text
      ))
  }

  @Test(arguments: [
    ("--port 8080", true), ("--port 8443", false), ("--drain-delay 1m", true),
    ("--drain-delay 0", false), ("--access-log off --ip=false", true), ("-v", true),
    ("--verbose=0", false), ("--verify-target", true), ("--verify-target=false", false),
    ("--health-listen :8081 --admin localhost:9090", true), ("--admin 127.0.0.1:9091", false),
    ("--target node --select auto", true), ("--ip", false), ("--hold 28", false),
    ("VAULT_SKIP_VERIFY=false", true), ("BAO_SKIP_VERIFY=0", true), ("CONSUL_HTTP_SSL=false", true),
    ("CONSUL_HTTP_SSL=true", false), ("CONSUL_HTTP_SSL_VERIFY=1", true),
    ("CONSUL_HTTP_SSL_VERIFY=false", false), ("CONSUL_NAMESPACE=0", false),
  ])
  func aSettingMayBeLeftOutIfItsValueStays(words: String, isHarmless: Bool) {
    host.setUp(Self.consul)
    #expect(host.setUp("--update \(words)") == .success)
    #expect(host.setUp(Self.consul) == (isHarmless ? .success : .configuration))
    #expect(host.warnings.isEmpty)
  }

  @Test(arguments: [
    ("127.0.0.1,127.0.0.2", "localhost", true),
    ("127.0.0.1,127.0.0.2", "127.0.0.2,127.0.0.1", false),
    ("127.0.0.1,127.0.0.2", "127.0.0.3", false), ("0.0.0.0,::", "0.0.0.0", true),
  ])
  func aShorterListOfAddressesNeedsAnUpdate(old: String, new: String, isRefused: Bool) throws {
    #expect(host.setUp("\(simplest) --bind \(old)") == .success)
    let line = "\(simplest) --bind \(new)"
    if isRefused {
      #expect(refuses(line, with: .configuration, saying: "--bind=\(old.split(separator: ",")[1])"))
      #expect(try run(printedRemedy) == .success)
    }
    #expect(host.setUp(line) == .success && (host.steps == 0) == isRefused)
  }

  @Test func otherListsFollowTheCommand() {
    #expect(host.setUp("\(simplest) --allow-target a,b --pause a,b") == .success)
    #expect(host.setUp("\(simplest) --allow-target a --pause a") == .success)
    #expect(host["ALLOW_TARGET"] == "a")
  }

  @Test func aKeyMayMoveIntoTheFileOfItsChain() throws {
    try overwrite(with: authority.issue("localhost"))
    setUp()
    let combined = "\(host.layout.directory)/both.pem"
    host[file: combined] = try Scratch.read(source.certificate) + Scratch.read(source.key)
    #expect(host.setUp("\(simplest) -c \(combined)") == .success && host["KEY_PATH"] == nil)
  }

  @Test func forceAcceptsTheDropAndKeepsTheOldFile() throws {
    host.setUp(Self.consul, environment: ["CONSUL_HTTP_TOKEN": "hunter2"])
    let old = host[file: file]
    #expect(host.setUp("\(Self.consul) --force") == .success)
    #expect(host.warnings == ["warning: this command replaces or drops: CONSUL_HTTP_TOKEN=..."])
    #expect(host.variables["CONSUL_HTTP_TOKEN"] == nil && host[file: file + "~"] == old)
    #expect(try host.file(at: file + "~")?.permissions?.mode == 0o600)
  }

  // MARK: Names

  @Test(arguments: [
    "--unset hold,log-disable", "--unset --hold --unset -l", "--unset=--hold,l,",
    "--unset VAULT_REDIRECTOR_HOLD,--log-disable,workers,BAO_CACERT",
  ])
  func aNameIsAFlagOrAVariable(words: String) {
    host.setUp(simplest)
    let files = host.files
    host.setUp("--update --hold 50 -l")
    #expect(host.setUp("--update \(words)") == .success && host.files == files)
    #expect(host.output.first == "looking for the active node: up to 15 s")
    #expect(host.output[1] == "This replaces or removes: --hold=50, --log-disable=true")
    #expect(host.setUp("--update \(words)") == .success && host.steps == 0)
  }

  @Test(arguments: [
    ("holdd", "is no setting"), ("CONSUL_HTTP_TOKN", "is no setting"),
    ("VAULT_TOKEN", "is no setting"), ("VAULT_REDIRECTOR_HOLDD", "is no setting"),
    ("version", "is no setting"), ("--force", "is no setting"), ("hold=50", "without a value"),
    ("balancer", "has no default"), ("cluster-id", "give --cluster-id NEW_ID"),
    (",", "needs a value"), ("", "needs a value"), ("hold --hold 5", "also sets --hold"),
    ("hold VAULT_REDIRECTOR_HOLD=5", "also sets --hold"), ("pause --pause a", "also sets --pause"),
    ("CONSUL_NAMESPACE CONSUL_NAMESPACE=a", "also sets CONSUL_NAMESPACE"),
  ])
  func anInvalidNameIsRefused(words: String, reason: String) {
    host.setUp(Self.consul)
    #expect(refuses("--update --unset \(words)", with: .usage, saying: reason))
  }

  @Test(arguments: ["CONSUL_HTTP_TOKEN", "VAULT_REDIRECTOR_HOLD"])
  func aWholeCommandNeverIgnoresItsOwnVariable(name: String) {
    let line = "\(Self.consul) --unset \(name)"
    #expect(refuses(line, environment: [name: "50"], with: .usage, saying: "its environment"))
  }

  @Test func aSecretGivenAsANameIsNotShown() {
    #expect(host.setUp("--update --unset CONSUL_HTTP_TOKEN=hunter2") == .usage)
    #expect(!host.hasPrinted("hunter2"))
  }

  @Test(arguments: [
    ("admin-allow-remote", "--admin-allow-remote=true stays, because --pause implies it"),
    ("verify-target", "--verify-target=true stays, because --https implies it"),
    ("drain-delay", "--drain-delay=60 stays, because --balancer nlb implies it"),
    ("verbose", "--verbose=1 stays, because the setup command implies it"),
  ])
  func anImpliedSettingIsSaidToStay(name: String, text: String) throws {
    host.setUp("\(Self.consul) --pause a")
    let variable = name.uppercased().replacing("-", with: "_")
    #expect(host.setUp("--update --unset \(name)") == .success && host.steps == 0)
    #expect(host.hasPrinted("note: \(text); to turn it off"))
    #expect(host.setUp("--update \(printedRemedy)") == .success)
    #expect([nil, "0", "false"].contains(host[variable]))
  }

  @Test func theHealthPortCannotBeTurnedOff() {
    host.setUp("\(Self.consul) --health-listen :9000")
    #expect(host.setUp("--update --unset health-listen") == .success)
    #expect(
      host.hasPrinted("--health-listen=:8081 stays, because --balancer nlb implies it; nothing"))
  }

  @Test func unsetRemovesOnlyTheSpellingThatItNames() {
    host.setUp("\(simplest) --vault-cacert \(authority.pair.certificate)")
    #expect(host.setUp("--update --unset VAULT_CACERT") == .success && host.steps == 0)
    #expect(
      host.hasPrinted("note: the setting of VAULT_CACERT stays, because --vault-cacert gives"))
    let line = "\(simplest) --unset VAULT_CACERT"
    #expect(refuses(line, with: .configuration, saying: "would drop --vault-cacert. "))
  }

  // MARK: What a run takes away

  @Test func theLossesAreNamedBeforeAnyChange() throws {
    try overwrite(with: authority.issue("localhost"))
    setUp()
    let renewed = try authority.issue("localhost")
    #expect(host.setUp("--update -c \(renewed.certificate) -k \(renewed.key)") == .success)
    #expect(host.warnings.isEmpty)
    host.fault = (.error, 1)
    #expect(setUp() == .osError)
    let parts = "the source \(renewed.certificate) and \(renewed.key)"
    #expect(host.warnings == ["warning: this command replaces or drops: \(parts)"])
    host.fault = nil
    #expect(setUp() == .success && setUp() == .success && !host.hasPrinted("replaces"))
  }

  @Test func aLostPinIsNamed() {
    host.setUp(Self.consul)
    #expect(host.setUp("--update --verify-target=false") == .success)
    #expect(host.hasPrinted("This replaces or removes: VAULT_REDIRECTOR_CLUSTER_ID"))
  }

  @Test(arguments: ["\n", "\r\n"])
  func variablesThatWereEditedByHandAreNamedWithoutTheirValues(lineEnd: String) {
    host.setUp(simplest)
    let lines = [
      "HTTPS_PROXY=http://a:hunter2@b", "export VAULT_TOKEN=hunter2",
      "VAULT_REDIRECTOR_DRAIN_DELAY=77", "hunter2AbCd==",
    ]
    host[file: file]? += lines.map { $0 + lineEnd }.joined()
    let names = "HTTPS_PROXY, VAULT_REDIRECTOR_DRAIN_DELAY, VAULT_TOKEN, [redacted: may be a key]"
    #expect(refuses("--update", with: .configuration, saying: "would replace or drop \(names). "))
    #expect(!host.hasPrinted("hunter2"))
    #expect(host.setUp("--update --force") == .success)
    #expect(host.hasPrinted("This replaces or removes: \(names)") && !host.hasPrinted("hunter2"))
  }

  @Test func aSecretThatIsReplacedIsNamedAndMasked() {
    for token in ["hunter2", "hunter3"] {
      #expect(host.setUp(Self.consul, environment: ["CONSUL_HTTP_TOKEN": token]) == .success)
    }
    #expect(host.hasPrinted("or drops: CONSUL_HTTP_TOKEN=...") && !host.hasPrinted("hunter"))
  }
}
