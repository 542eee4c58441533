import Configuration
import Redirect
import Sys
import TestSupport
import Testing

@testable import Operator

let seed = "--vault-seed https://vault-nodes:8200"
let simplest = "--balancer haproxy \(seed)"
private let consul = "127.0.0.1:8500"
private let service = SystemdUnit.service
private let socket = SystemdUnit.socket
private let unprobed = ClusterFinding(
  target: "http://vault-a:8200", nodes: [FakeHost.node(.active)])

@Suite struct SetupSettingsTests {
  let host = FakeHost()

  @Test func theManualsCommandWritesAProductionService() throws {
    let authority = try Authority("setup")
    let pair = try authority.issue("localhost")
    let directory = host.layout.directory
    let exitCode = host.setUp(
      "--balancer nlb --cert-path \(pair.certificate) --key-path \(pair.key) "
        + "--vault-cacert \(authority.pair.certificate) \(seed) --pause vault-nodes")
    #expect(exitCode == .success)
    #expect(
      host.variables == [
        "OPTIONS": "",
        "REDIRECTOR_CA_SOURCE": authority.pair.certificate,
        "REDIRECTOR_CERT_SOURCE": pair.certificate,
        "REDIRECTOR_KEY_SOURCE": pair.key,
        "VAULT_REDIRECTOR_ADMIN": ":9090",
        "VAULT_REDIRECTOR_ADMIN_ALLOW_REMOTE": "true",
        "VAULT_REDIRECTOR_CERT_PATH": "\(directory)/chain.pem",
        "VAULT_REDIRECTOR_CLUSTER_ID": "blue",
        "VAULT_REDIRECTOR_DRAIN_DELAY": "60",
        "VAULT_REDIRECTOR_HEALTH_LISTEN": ":8081",
        "VAULT_REDIRECTOR_KEY_PATH": "\(directory)/key.pem",
        "VAULT_REDIRECTOR_TICKET_KEY_STATE": "/run/vault-redirector/ticket-keys",
        "VAULT_REDIRECTOR_VAULT_CACERT": "\(directory)/ca.pem",
        "VAULT_REDIRECTOR_VAULT_SEED": "https://vault-nodes:8200",
        "VAULT_REDIRECTOR_VERBOSE": "1",
      ])
    #expect(try host[file: "\(directory)/key.pem"] == Scratch.read(pair.key))
    #expect(try host[file: "\(directory)/ca.pem"] == Scratch.read(authority.pair.certificate))
    #expect(
      host.systemctlCalls == [
        "daemon-reload", "enable \(socket) \(service)", "start \(socket) \(service)",
      ])
    #expect(host.hasPrinted("Port 9090 has no authentication"))
    #expect(host.output.last?.hasPrefix("changed:") == true)
  }

  @Test(
    arguments: [
      ("nlb", "60", nil, ":8081"), ("classic-elb", "20", "0", ":8081"),
      ("HAProxy", "15", "0", ":8081"),
      ("nlb --proxy-protocol v2 --proxy-protocol-from 192.0.2.0/24", "60", nil, nil),
      ("nlb --proxy-protocol off", "60", nil, ":8081"),
      ("haproxy --drain-delay 3 --health-stale 9 --health-listen :7", "3", "9", ":7"),
    ] as [(String, String, String?, String?)])
  func balancerDecidesDrainAndHealth(
    _ flags: String, drain: String, stale: String?, health: String?
  ) {
    host.setUp("--balancer \(flags) \(seed)")
    #expect(
      [host["DRAIN_DELAY"], host["HEALTH_STALE"], host["HEALTH_LISTEN"]] == [drain, stale, health])
  }

  @Test(arguments: [
    ("nlb", "v1", true), ("nlb", "any", false), ("classic-elb", "v2", true),
    ("haproxy", "v1", false),
  ])
  func aPROXYVersionThatTheBalancerLacksNeedsForce(kind: String, version: String, isWrong: Bool) {
    let flags = "--proxy-protocol \(version) --proxy-protocol-from 192.0.2.0/24"
    #expect(
      host.setUp("--balancer \(kind) \(seed) \(flags)") == (isWrong ? .configuration : .success))
    #expect(host.files.isEmpty == isWrong)
    #expect(host.setUp("--balancer \(kind) \(seed) \(flags) --force") == .success)
    #expect(host.hasPrinted("warning: --proxy-protocol") == isWrong)
  }

  @Test(arguments: ["nlb", "classic-elb"])
  func anAWSBalancerNeedsCrossZoneLoadBalancing(kind: String) {
    host.setUp("--balancer \(kind) \(seed)")
    #expect(host.hasPrinted("cross-zone load balancing"))
  }

  @Test func withoutPauseTheAdminPortIsLocal() {
    host.setUp(simplest)
    #expect(host["ADMIN"] == "127.0.0.1:9090")
    #expect(host["ADMIN_ALLOW_REMOTE"] == nil)
  }

  @Test func thePythonCommandLineGetsProbesAndItsPort() {
    host.setUp("--balancer haproxy -vvSI -P8443 \(consul)")
    #expect(host.variables["OPTIONS"] == consul)
    #expect([host["VERIFY_TARGET"], host["HTTPS"], host["IP"]] == ["true", "true", "true"])
    #expect([host["VERBOSE"], host["CLUSTER_ID"], host["PORT"]] == ["2", "blue", nil])
    #expect(
      host.lines(in: host.layout.portDropIn) == [
        "[Socket]", "ListenStream=", "ListenStream=8443", "FileDescriptorName=http", "FreeBind=yes",
      ])
    #expect(
      host.lines(in: "\(host.layout.unitDirectory)/\(service).d/consul.conf") == [
        "[Unit]", "After=consul.service",
      ])
  }

  @Test func probesCanBeTurnedOffAfterAPin() {
    host.setUp("--balancer nlb -S \(consul)")
    #expect(host["CLUSTER_ID"] == "blue")
    host.finding = unprobed
    host.setUp("--balancer nlb -S --verify-target=false \(consul)")
    #expect([host["VERIFY_TARGET"], host["CLUSTER_ID"]] == ["false", nil])
  }

  @Test func aPlainHTTPVaultIsNotVerified() {
    host.finding = unprobed
    #expect(host.setUp("--balancer nlb \(consul)") == .success)
    #expect([host["VERIFY_TARGET"], host["CLUSTER_ID"]] == [nil, nil])
  }

  @Test(arguments: [
    ("", nil), ("--passthrough-listen :8082", "v2"),
    ("--passthrough-listen :8082 --passthrough-proxy-protocol off", "off"),
  ])
  func theHeaderForVaultIsWrittenSoThatARollbackKeepsIt(flags: String, value: String?) {
    host.setUp("\(simplest) \(flags)")
    #expect(host["PASSTHROUGH_PROXY_PROTOCOL"] == value)
  }

  @Test func passthroughBecomesASocketUnitAndGoesAgain() {
    let relay = SystemdUnit.passthroughSocket
    host.setUp("\(simplest) --passthrough-listen 127.0.0.1:8082")
    #expect(host.lines(in: host.layout.passthroughUnit).contains("ListenStream=127.0.0.1:8082"))
    #expect(host["PASSTHROUGH_LISTEN"] == nil)
    host.setUp("\(simplest) --unset passthrough-listen")
    #expect(
      host.systemctlCalls == [
        "disable \(relay)", "daemon-reload", "stop \(service) \(relay) \(socket)",
        "start \(socket) \(service)",
      ])
    #expect(host[file: host.layout.passthroughUnit] == nil)
  }

  @Test(arguments: [
    (false, "--passthrough-listen :8082", []),
    (true, "--passthrough-listen :8082", ["BindIPv6Only=both"]),
    (true, "--bind 127.0.0.1 --passthrough-listen 127.0.0.1:8082", []),
    (true, "--bind :: --passthrough-listen [::]:8082", ["BindIPv6Only=ipv6-only"]),
  ])
  func socketsAskForBothFamiliesOnlyWhereTheHostNeedsThat(
    isIPv6OnlyByDefault: Bool, flags: String, expected: [String]
  ) {
    host.isIPv6OnlyByDefault = isIPv6OnlyByDefault
    #expect(host.setUp("\(simplest) \(flags)") == .success)
    for file in [host.layout.portDropIn, host.layout.passthroughUnit] {
      #expect(host.lines(in: file).filter { $0.hasPrefix("BindIPv6Only=") } == expected)
    }
  }

  @Test func aTokenIsForRootAloneAndNeverShown() throws {
    let environment = ["CONSUL_HTTP_TOKEN": "s3cr$t", "VAULT_TOKEN": "root", "HOME": "/root"]
    host.setUp("--balancer nlb \(consul) --dry-run", environment: environment)
    #expect(host.hasPrinted("    CONSUL_HTTP_TOKEN=***\n"))
    #expect(!host.hasPrinted("s3cr"))
    #expect(host.steps == 0)

    host.setUp("--balancer nlb \(consul)", environment: environment)
    #expect(try FileContents(path: host.layout.environmentFile, bytesMax: 9999).mode == 0o600)
    #expect(host.variables["CONSUL_HTTP_TOKEN"] == "s3cr$t")
    #expect(host.variables["VAULT_TOKEN"] == nil)
  }

  @Test func theUsersTextStaysText() throws {
    let environment = ["VAULT_REDIRECTOR_SERVICE": "a", "CONSUL_NAMESPACE": "x"]
    #expect(host.setUp("--balancer nlb a:1\nb:2", environment: environment) == .success)
    #expect(host.lines(in: host.layout.environmentFile).first == "OPTIONS=a:1,b:2")

    // U+0301 joins the quote before it, and U+0600 the one after it.
    let values = ["a\"\u{301}", "\u{600}\""].map { EnvironmentFile.Variable(name: "A", value: $0) }
    let text = EnvironmentFile(command: "", variables: values).file(at: "").text
    #expect(text.utf8.contains("A=\"a\\\"\u{301}\"\nA=\"\u{600}\\\"\"\n".utf8))
  }

  @Test func aFileThatTheServiceCanReadStaysWhereItIs() throws {
    let authorities = try Authority("in-place").pair.certificate
    host.readable = [authorities]
    host.setUp("\(simplest) --vault-cacert \(authorities)")
    #expect(host["VAULT_CACERT"] == authorities)
    #expect(host[file: "\(host.layout.directory)/ca.pem"] == nil)
  }

  @Test func theCommandInTheFileChangesNothing() throws {
    host.setUp(
      "--balancer=classic-elb -vv -SP 8443 --hold 50 --pause a,b:7 \(consul)",
      environment: ["VAULT_REDIRECTOR_ACCESS_LOG": "on"])
    let lines = try #require(host[file: host.layout.environmentFile]).split(separator: "\n")
    let command = lines[1].split(separator: " ").dropFirst(2).joined(separator: " ")
    #expect(command.contains("--access-log=on"))
    #expect(host.setUp(command) == .success)
    #expect(host.steps == 0)
    #expect(host.output.last?.hasPrefix("unchanged:") == true)
  }

  @Test(arguments: [
    (seed, "--balancer: missing; give nlb"), ("--balancer alb \(seed)", "so use an NLB"),
    ("--balancer nginx \(seed)", "any other TCP load balancer with an HTTP health check"),
    ("--balancer \(seed)", "--balancer: needs a value"),
    ("--balancer nlb", "CONSUL_HOST_PORT: missing"),
    ("\(simplest) --pause", "--pause: needs a value"),
    ("\(simplest) --pause https://a", "--pause: expected NAME"),
    ("\(simplest) --pause ::1", "--pause: expected NAME"),
    ("\(simplest) --pause a%n", "--pause: expected NAME"),
    ("\(simplest) --pause a --admin unix:/run/admin", "--pause: needs a TCP port"),
    ("\(simplest) --pause a:8200", "--pause: 8200 is Vault's port"),
    ("\(simplest) --pause a --admin 127.0.0.1:9090", "--pause: a cannot reach --admin"),
    ("\(simplest) --diagnose", "--diagnose: is a command"),
    ("\(simplest) --port 0", "--port: a service needs a fixed port"),
    ("\(simplest) --state-file state.json", "--state-file: the service needs an absolute path"),
    ("\(simplest) --holdd 3", "--holdd: unknown option"),
    ("--balancer nlb --require-tag a,b \(consul)", "--require-tag: set-up writes a list"),
  ])
  func usageErrorNamesTheFlag(_ line: String, message: String) {
    #expect(host.setUp(line) == .usage)
    #expect(host.hasPrinted(message))
    #expect(host.steps == 0)
  }
}

@Suite struct SetupRerunTests {
  let host = FakeHost()

  @Test func aSecondRunChangesNothingAlsoWhileVaultIsDown() {
    host.setUp("\(simplest) --passthrough-listen :8082")
    host.finding = FakeHost.down
    #expect(host.setUp("\(simplest) --passthrough-listen :8082") == .temporaryFailure)
    #expect(host.steps == 0)
  }

  @Test func aChangedSettingRestartsBehindTheOpenSocket() {
    host.setUp(simplest)
    host.setUp("\(simplest) --hold 50")
    #expect(host.systemctlCalls == ["daemon-reload", "restart \(service)"])
  }

  @Test func aTrialThatFailsLeavesTheProcessRunning() {
    host.setUp(simplest)
    let process = host.systemd.process
    #expect(host.setUp("\(simplest) --health-listen :80") == .osError)
    #expect(host.systemd.process == process)
    #expect(host.output.last == "unchanged: rolled back to the previous settings")
  }

  @Test func aLaterDropInOfTheSocketDoesNotWinSilently() {
    host.overridingAddresses = ["[::]:8443"]
    #expect(host.setUp("\(simplest) --port 443") == .configuration)
    #expect(host.files.isEmpty)
    host.overridingAddresses = ["[::]:443", "[::]:8443"]
    #expect(host.setUp("\(simplest) --port 443") == .success)
    #expect(host.hasPrinted("also listens on [::]:8443"))
  }

  @Test func theClusterIsPinnedOnceVaultIsUp() {
    host.finding = FakeHost.down
    #expect(host.setUp(simplest) == .temporaryFailure)
    #expect(host.hasPrinted("Run this again once Vault is unsealed"))
    #expect(host["CLUSTER_ID"] == nil)
    host.finding = FakeHost.up
    host.setUp(simplest)
    #expect(host["CLUSTER_ID"] == "blue")
  }

  @Test func aPinInOPTIONSSurvivesForce() {
    host[file: host.layout.environmentFile] = "OPTIONS=\(seed) --cluster-id blue\n"
    host.finding = FakeHost.down
    host.setUp("\(simplest) --force")
    #expect(host["CLUSTER_ID"] == "blue")
  }

  @Test func oneOfTwoClustersIsNotPinned() {
    host.finding.clusters = ["blue", "green"]
    host.setUp(simplest)
    #expect(host.hasPrinted("several clusters: blue, green"))
    #expect(host["CLUSTER_ID"] == nil)
  }

  @Test func anotherClusterNeedsItsID() {
    host.setUp(simplest)
    host.finding = ClusterFinding(reason: "another cluster", clusters: ["green"])
    #expect(host.setUp(simplest) == .unavailable)
    #expect(host.hasPrinted("run this again with --cluster-id green"))
    host.finding.target = "https://green-a:8200"
    host.setUp("\(simplest) --cluster-id green")
    #expect(host["CLUSTER_ID"] == "green")
  }

  @Test(arguments: [true, false])
  func settingsWithoutATargetReplaceOnlyAnIdleService(hasTarget: Bool) {
    host.setUp(simplest)
    host.systemd.hasTarget = hasTarget
    host.finding = FakeHost.down
    let exitCode = host.setUp("--balancer haproxy --vault-seed https://other:8200")
    #expect(exitCode == (hasTarget ? .unavailable : .temporaryFailure))
  }

  @Test func untrustedNodesAreNoClusterThatIsDown() {
    host.finding = ClusterFinding(reason: "unknown issuer", nodes: [FakeHost.node(.untrusted)])
    #expect(host.setUp(simplest) == .unavailable)
    #expect(host.hasPrinted("--vault-cacert"))
  }

  @Test(arguments: [
    (NodeState.standby, "", ExitCode.unavailable), (.sealed, "", .unavailable),
    (.standby, "--force", .success), (.untrusted, "", .success), (.unreachable, "", .success),
  ])
  func settingsThatStopTrustingANodeAreRefused(before: NodeState, flag: String, code: ExitCode) {
    func finding(_ state: NodeState) -> ClusterFinding {
      var finding = FakeHost.up
      finding.nodes = [FakeHost.node(.active), FakeHost.node(state, "https://vault-b:8200")]
      return finding
    }
    host.setUp(simplest)
    host.presentFinding = finding(before)
    host.finding = finding(.untrusted)
    #expect(host.setUp("\(simplest) --hold 5 \(flag)") == code)
    #expect(host.hasPrinted("certificate of https://vault-b:8200") == (code != .success))
    #expect((host.steps == 0) == (code != .success))
  }

  @Test(arguments: [
    (DiscoveryFault.consulToken, ExitCode.unavailable), (.expectsTLS, .unavailable),
    (.notConsul, .unavailable),
  ])
  func theFaultDecidesAndNotItsWords(fault: DiscoveryFault, code: ExitCode) {
    host.finding = ClusterFinding(reason: "reworded", faults: [fault])
    #expect(host.setUp("\(simplest) --dry-run") == code)
    #expect(host.setUp("\(simplest) --dry-run --force") == code)
    host.finding = ClusterFinding(reason: "CONSUL_HTTP_TOKEN; the port expects TLS; use https://")
    #expect(host.setUp("\(simplest) --dry-run") == .success)
  }

  /// Set-up reads the status of the process that runs, which may be an older release's.
  @Test(arguments: [
    ("no active node is known: refused", false), ("draining: no active node since 2026", false),
    ("redirecting to https://a:8200 (a), according to Vault", true),
  ])
  func theStatusOfEveryReleaseIsUnderstood(text: String, hasTarget: Bool) {
    let unit = SystemdUnit(properties: ["ActiveState": ["active"], "StatusText": [text]])
    #expect(unit.mayHaveTarget == hasTarget)
  }

  @Test func aJournalIsWrittenAsVersion1() throws {
    let text = """
      {"files":[{"new":"ab","path":"/a"}],"service":{"enabled":["a"],"process":"7",\
      "reopensSockets":true,"replacesUnit":false,"started":["b"]},"version":1}

      """
    #expect(jsonLine(try #require(Journal.decode(Array(text.utf8)))) == text)
  }

  @Test func aDryRunSaysWhetherARealRunWouldChangeAnything() {
    host.setUp("\(simplest) --dry-run")
    #expect(host.output.last == "unchanged: a real run would change this host")
    host.setUp(simplest)
    host.setUp("\(simplest) --dry-run")
    #expect(host.output.last == "unchanged: a real run would change nothing")
    host[file: Journal.Phase.applying.path(in: host.layout)] = "{}"
    host.setUp("\(simplest) --dry-run")
    #expect(host.output.last == "unchanged: a real run would change this host")
  }

  @Test func aLoopbackLeaderIsNoFaultOfTheCA() {
    let leader = FakeHost.node(.untrusted, "https://127.0.0.1:8200")
    host.finding = ClusterFinding(reason: "wrong name", nodes: [leader, FakeHost.node(.active)])
    #expect(host.setUp(simplest) == .unavailable)
    #expect(host.hasPrinted("api_addr is 127.0.0.1:8200") && !host.hasPrinted("--vault-cacert"))
  }

  @Test(arguments: [true, false]) func anEditedFileNeedsForceAndIsKept(isEnvironment: Bool) throws {
    let path = isEnvironment ? host.layout.environmentFile : host.layout.portDropIn
    host.setUp(simplest)
    let original = try #require(host[file: path])
    for edit in ["FIRST=yes\n", "SECOND=yes\n"] {
      host[file: path] = original + edit
      #expect(host.setUp(simplest) == .configuration)
      #expect(host.hasPrinted(path))
      host.setUp("\(simplest) --force")
      #expect([host[file: path], host[file: path + "~"]] == [original, original + edit])
    }
    #expect(host[file: path + "~.~1~"] == original + "FIRST=yes\n")
  }

  @Test func thePackagedExampleIsNoEdit() {
    host[file: host.layout.environmentFile] = "# Settings\r\n#OPTIONS=-v\r\n\r\n"
    #expect(host.setUp(simplest) == .success)
  }

  @Test(arguments: [
    (Checksums.Record.setup, "setup.sha256", "vault-redirector-setup checksums"),
    (.superseded, "superseded.sha256", "vault-redirector superseded sources"),
  ])
  func checksumsOfVersion1AreRead(record: Checksums.Record, name: String, title: String) throws {
    let path = "\(host.layout.directory)/\(name)"
    host[file: path] = "# \(title), version 1\nab12  /etc/a\n"
    #expect(try Checksums(record, on: host).byPath == ["/etc/a": "ab12"])
    host[file: path] = "# \(title), version 2\nab12  /etc/a\n"
    #expect(try Checksums(record, on: host).byPath == [:])
  }

  @Test func aJournalOfVersion1IsRolledBack() {
    let path = host.layout.environmentFile
    let checksums = ["old", "new"].map { Array($0.utf8).checksum }
    host[file: path] = "new"
    host[file: path + ".old~"] = "old"
    host[file: "\(host.layout.directory)/transaction.applying"] = """
      {"files":[{"new":"\(checksums[1])","old":"\(checksums[0])","path":"\(path)"}],"service":\
      {"enabled":[],"reopensSockets":false,"replacesUnit":false,"started":["\(service)"]},"version":1}
      """
    #expect(host.setUp(simplest) == .configuration)
    #expect(host.files == [path: "old"])
    #expect(host.systemd.process?.settings == ["old"])
  }

  @Test func anEditAfterAKillLosesNeitherItselfNorAnEarlierOne() throws {
    let path = host.layout.environmentFile
    host[file: path] = "EARLIER=yes\n"
    for step in 1... {
      host.fault = (.kill, step)
      host.setUp("\(simplest) --force")
      host.fault = nil
      if host["ADMIN"] != nil { break }
      _ = try Transaction(on: host)
    }
    host[file: path] = "LATER=yes\n"
    _ = try Transaction(on: host)
    #expect(host.files == [path: "LATER=yes\n", path + "~.~1~": "EARLIER=yes\n"])
  }

  @Test func thePythonProgramsUnitIsMovedAsideWithForce() throws {
    let unit = "\(host.layout.unitDirectory)/\(service)"
    host[file: unit] = "python"
    for verb in ["enable", "start"] { try host.systemctl([verb, service]) }
    host.listeners = [8080: [33]]
    #expect(host.setUp(simplest) == .configuration)
    host.setUp("\(simplest) --force")
    #expect(
      host.systemctlCalls == [
        "daemon-reload", "reenable \(socket) \(service)", "stop \(service)",
        "start \(socket) \(service)",
      ])
    #expect([host[file: unit], host[file: unit + "~"]] == [nil, "python"])
  }

  @Test func aMaskedUnitMattersOnlyToACommandThatNeedsIt() throws {
    let unit = host.layout.passthroughUnit
    try TestSupport.Subprocess.run("mkdir", host.layout.unitDirectory)
    try TestSupport.Subprocess.run("ln", "-s", "/dev/null", unit)
    #expect(host.setUp(simplest) == .success && host.setUp("--update --hold 5") == .success)
    #expect(host.setUp("--update --force --passthrough-listen :8082") == .noInput)
    #expect(host.hasPrinted(unit) && host.resolvedPath(unit) == "/dev/null")
  }

  @Test func theTrialAnnouncesAsMuchTimeAsDiscoveryHas() {
    #expect(host.setUp(simplest) == .success)
    #expect(host.hasPrinted("looking for the active node: up to 15 s"))
    #expect(host.hasPrinted("trying the new settings as the service: up to 15 s"))
  }

  @Test func anotherProgramsPortIsRefusedBesideARunningService() throws {
    try host.systemctl(["start", service])
    host.listeners = [8080: [33], 9090: [0]]
    #expect(host.setUp(simplest) == .osError)
    #expect(host.hasPrinted("--admin: another program listens on port 9090"))
  }
}
