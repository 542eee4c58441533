import TestSupport
import Testing

@testable import Configuration

private let seed = "--vault-seed https://vault-nodes:8200"
private let simplest = "--balancer haproxy \(seed)"
private let service = SystemdUnit.service
private let socket = SystemdUnit.socket

@Suite struct SetupSettingsTests {
  let host = FakeHost()

  @Test func theManualsCommandWritesAProductionService() throws {
    let authority = try Authority("setup")
    let pair = try authority.issue("localhost")
    let plan = try host.run(
      "--balancer nlb --cert-path \(pair.certificate) --key-path \(pair.key) "
        + "--vault-cacert \(authority.pair.certificate) \(seed) --pause vault-nodes")
    #expect(
      host.variables == [
        "OPTIONS": "",
        "VAULT_REDIRECTOR_ADMIN": ":9090",
        "VAULT_REDIRECTOR_ADMIN_ALLOW_REMOTE": "true",
        "VAULT_REDIRECTOR_CERT_PATH": "/etc/vault-redirector/chain.pem",
        "VAULT_REDIRECTOR_CLUSTER_ID": "blue",
        "VAULT_REDIRECTOR_DRAIN_DELAY": "60",
        "VAULT_REDIRECTOR_HEALTH_LISTEN": ":8081",
        "VAULT_REDIRECTOR_KEY_PATH": "/etc/vault-redirector/key.pem",
        "VAULT_REDIRECTOR_TICKET_KEY_STATE": "/run/vault-redirector/ticket-keys",
        "VAULT_REDIRECTOR_VAULT_CACERT": "/etc/vault-redirector/ca.pem",
        "VAULT_REDIRECTOR_VAULT_SEED": "https://vault-nodes:8200",
        "VAULT_REDIRECTOR_VERBOSE": "1",
      ])
    #expect(plan.steps.first == .installCertificate(chain: pair.certificate, key: pair.key))
    #expect(
      try host.files["/etc/vault-redirector/ca.pem"] == Scratch.read(authority.pair.certificate))
    #expect(
      plan.systemctlCalls == [
        "daemon-reload", "enable \(socket) \(service)", "start \(socket) \(service)",
      ])
    #expect(plan.notes.text.contains("Allow TCP port 9090 from the Vault nodes"))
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
  )
    throws
  {
    try host.run("--balancer \(flags) \(seed)")
    #expect(
      [host["DRAIN_DELAY"], host["HEALTH_STALE"], host["HEALTH_LISTEN"]] == [drain, stale, health])
  }

  @Test func withoutPauseTheAdminPortIsLocal() throws {
    try host.run(simplest)
    #expect(host["ADMIN"] == "127.0.0.1:9090")
    #expect(host["ADMIN_ALLOW_REMOTE"] == nil)
  }

  @Test func thePythonCommandLineGetsProbesAndItsPort() throws {
    try host.run("--balancer haproxy -vvSI -P8443 \(consul)")
    #expect(host.variables["OPTIONS"] == consul)
    #expect([host["VERIFY_TARGET"], host["HTTPS"], host["IP"]] == ["true", "true", "true"])
    #expect([host["VERBOSE"], host["CLUSTER_ID"], host["PORT"]] == ["2", "blue", nil])
    #expect(
      host.settings(in: SocketUnits.portPath) == [
        "[Socket]", "ListenStream=", "ListenStream=8443", "FileDescriptorName=http", "FreeBind=yes",
      ])
  }

  @Test func probesCanBeTurnedOffAfterAPin() throws {
    try host.run("--balancer nlb -S \(consul)")
    let unprobed = ClusterFinding(target: "http://vault-a:8200", states: [.active])
    try host.run("--balancer nlb -S --verify-target=false \(consul)", unprobed)
    #expect([host["VERIFY_TARGET"], host["CLUSTER_ID"]] == ["false", nil])
  }

  @Test func aPlainHTTPVaultIsNotVerified() throws {
    let unprobed = ClusterFinding(target: "http://vault-a:8200", states: [.active])
    try host.run("--balancer nlb \(consul)", unprobed)
    #expect([host["VERIFY_TARGET"], host["CLUSTER_ID"]] == [nil, nil])
  }

  @Test func passthroughBecomesASocketUnitAndGoesAgain() throws {
    let relay = SystemdUnit.passthroughSocket
    try host.run("\(simplest) --passthrough-listen 127.0.0.1:8082")
    #expect(host.settings(in: SocketUnits.passthroughPath).contains("ListenStream=127.0.0.1:8082"))
    #expect(host["PASSTHROUGH_LISTEN"] == nil)
    #expect(
      try host.run(simplest).systemctlCalls == [
        "stop \(service) \(socket) \(relay)", "disable \(relay)", "daemon-reload",
        "start \(socket) \(service)",
      ])
    #expect(host.files[SocketUnits.passthroughPath] == nil)
  }

  @Test func aTokenIsForRootAloneAndNeverShown() throws {
    let environment = ["CONSUL_HTTP_TOKEN": "s3cr$t", "VAULT_TOKEN": "root", "HOME": "/root"]
    let plan = try host.plan("--balancer nlb \(consul) --dry-run", environment: environment)
    #expect(plan.preamble.contains("    CONSUL_HTTP_TOKEN=***\n"))
    #expect(!plan.preamble.contains("s3cr"))
    #expect(plan.stagedFiles(in: "/stage").isEmpty)

    let steps = try host.run("--balancer nlb \(consul)", environment: environment)
      .stagedFiles(in: "/stage")["steps"]
    #expect(steps?.contains("write /stage/0 \(FakeHost.environmentFile) 600\n") == true)
    #expect(host.variables["CONSUL_HTTP_TOKEN"] == #""s3cr\$t""#)
    #expect(host.variables["VAULT_TOKEN"] == nil)
  }

  @Test func aFileThatTheServiceCanReadStaysWhereItIs() throws {
    let authorities = try Authority("in-place").pair.certificate
    host.readable = [authorities]
    try host.run("\(simplest) --vault-cacert \(authorities)")
    #expect(host["VAULT_CACERT"] == authorities)
    #expect(host.files["/etc/vault-redirector/ca.pem"] == nil)
  }

  @Test func theCommandInTheFileChangesNothing() throws {
    try host.run(
      "--balancer=classic-elb -vv -SP 8443 --hold 50 --pause a,b:7 \(consul)",
      environment: ["VAULT_REDIRECTOR_ACCESS_LOG": "on"])
    let lines = try #require(host.files[FakeHost.environmentFile]).split(separator: "\n")
    let command = lines[1].split(separator: " ").dropFirst(2).joined(separator: " ")
    #expect(command.contains("--access-log=on"))
    #expect(try host.plan(command).steps == [])
  }

  @Test(arguments: [
    (seed, "--balancer: missing"), ("--balancer alb \(seed)", "--balancer: expected nlb"),
    ("--balancer \(seed)", "--balancer: needs a value"),
    ("--balancer nlb", "CONSUL_HOST_PORT: missing"),
    ("\(simplest) --pause", "--pause: needs a value"),
    ("\(simplest) --pause https://a", "--pause: expected NAME"),
    ("\(simplest) --pause ::1", "--pause: expected NAME"),
    ("\(simplest) --pause a%n", "--pause: expected NAME"),
    ("\(simplest) --pause a --admin unix:/run/admin", "--pause: needs a TCP port"),
    ("\(simplest) --diagnose", "--diagnose: is a command"),
    ("\(simplest) --port 0", "--port: a service needs a fixed port"),
    ("\(simplest) --state-file state.json", "--state-file: the service needs an absolute path"),
    ("\(simplest) --holdd 3", "--holdd: unknown option"),
    ("--balancer nlb --require-tag a,b \(consul)", "--require-tag: set-up writes a list"),
  ])
  func usageErrorNamesTheFlag(_ line: String, message: String) throws {
    let error = try #require(host.refusal(line))
    #expect(error.exitCode == .usage)
    #expect(error.description.hasPrefix(message))
  }
}

@Suite struct SetupRerunTests {
  let host = FakeHost()

  @Test func aSecondRunHasNoSteps() throws {
    let authority = try Authority("rerun")
    let pair = try authority.issue("localhost")
    host.units.append(SystemdUnit(name: "vault.service"))
    let line =
      "\(simplest) -c \(pair.certificate) -k \(pair.key) --pause a --passthrough-listen :8082 "
      + "--vault-cacert \(authority.pair.certificate)"
    try host.run(line)
    #expect(try host.plan(line).steps == [])
    #expect(try host.plan(line, FakeHost.down).steps == [])
  }

  @Test func aChangedSettingRestartsBehindTheOpenSocket() throws {
    try host.run(simplest)
    #expect(try host.run("\(simplest) --hold 50").systemctlCalls == ["restart \(service)"])
  }

  @Test func anInterruptedRunIsCompleted() throws {
    try host.run(simplest)
    let record = host.files[Checksums.path]
    try host.run("\(simplest) --hold 50")
    host.files[Checksums.path] = record
    #expect(try host.run("\(simplest) --hold 50").systemctlCalls == ["restart \(service)"])
  }

  @Test func theClusterIsPinnedOnceVaultIsUp() throws {
    let first = try host.run(simplest, FakeHost.down)
    #expect(first.notes.text.contains("Run this again once Vault is unsealed"))
    #expect(first.systemctlCalls.last == "start \(socket) \(service)")
    #expect(host["CLUSTER_ID"] == nil)
    try host.run(simplest)
    #expect(host["CLUSTER_ID"] == "blue")
  }

  @Test func oneOfTwoClustersIsNotPinned() throws {
    var finding = FakeHost.up
    finding.clusters = ["blue", "green"]
    #expect(try host.run(simplest, finding).notes.text.contains("several clusters: blue, green"))
    #expect(host["CLUSTER_ID"] == nil)
  }

  @Test func anotherClusterNeedsItsID() throws {
    try host.run(simplest)
    var green = ClusterFinding(reason: "another cluster", clusters: ["green"], states: [.active])
    let error = try #require(host.refusal(simplest, green))
    #expect(error.exitCode == .unavailable)
    #expect(error.description.hasSuffix("run this again with --cluster-id green"))
    green.target = "https://green-a:8200"
    try host.run("\(simplest) --cluster-id green", green)
    #expect(host["CLUSTER_ID"] == "green")
  }

  @Test func settingsThatFindNoNodeDoNotReplaceARunningService() throws {
    try host.run(simplest)
    let error = host.refusal("--balancer haproxy --vault-seed https://typo:8200", FakeHost.down)
    #expect(error?.exitCode == .unavailable)
  }

  @Test func nodesThatAreNotTrustedAreNoClusterThatIsDown() throws {
    let finding = ClusterFinding(reason: "unknown issuer", states: [.untrusted, .refusing])
    #expect(host.refusal(simplest, finding)?.description.contains("--vault-cacert") == true)
  }

  @Test func anExpiredCertificateIsRefused() throws {
    let pair = try Authority("expired").issue(
      "localhost", from: "20200101000000Z", until: "20200102000000Z")
    #expect(
      host.refusal("\(simplest) -c \(pair.certificate) -k \(pair.key)")?.exitCode == .unavailable)
  }

  @Test(arguments: [FakeHost.environmentFile, SocketUnits.portPath])
  func anEditedFileNeedsForceAndIsKept(_ path: String) throws {
    try host.run(simplest)
    let original = try #require(host.files[path])
    host.files[path] = original + "EDITED=yes\n"
    let error = try #require(host.refusal(simplest))
    #expect(error.exitCode == .configuration)
    #expect(error.description.contains(path))
    try host.run("\(simplest) --force")
    #expect([host.files[path], host.files[path + "~"]] == [original, original + "EDITED=yes\n"])
  }

  @Test func thePackagedExampleIsNoEdit() throws {
    host.files[FakeHost.environmentFile] = "# Settings\n#OPTIONS=-v\n\n"
    #expect(host.refusal(simplest) == nil)
  }

  @Test func checksumsOfVersion1AreRead() {
    let record = Checksums("# vault-redirector-setup checksums, version 1\nab12  /etc/a\n")
    #expect(record.byPath == ["/etc/a": "ab12"])
    #expect(
      Checksums("# vault-redirector-setup checksums, version 2\nab12  /etc/a\n").byPath == [:])
  }

  @Test func thePythonProgramsUnitIsMovedAsideWithForce() throws {
    host.files[SetupPlan.localUnitPath] = "python"
    host.units[0] = SystemdUnit(name: service, isActive: true, isEnabled: true, user: 33)
    host.listeners = [8080: [33]]
    #expect(host.refusal(simplest)?.exitCode == .configuration)
    #expect(
      try host.run("\(simplest) --force").systemctlCalls == [
        "stop \(service)", "disable \(service)", "daemon-reload", "enable \(socket) \(service)",
        "start \(socket) \(service)",
      ])
    #expect(host.files[SetupPlan.localUnitPath] == nil)
    #expect(host.files[SetupPlan.localUnitPath + "~"] == "python")
  }

  @Test func anotherProgramsPortIsRefusedBesideARunningService() throws {
    host.units[0] = SystemdUnit(name: service, isActive: true, user: 33)
    host.listeners = [8080: [33], 9090: [0]]
    let error = try #require(host.refusal(simplest))
    #expect(error.exitCode == .osError)
    #expect(error.description.hasPrefix("--admin: another program listens on port 9090"))
  }
}

@Suite struct PauseDropInTests {
  let host = FakeHost()
  let path = "/etc/systemd/system/vault.service.d/pause-redirectors.conf"
  let pause = ["ExecStop=", "ExecStop=-vault-redirector-pause a:9090 [::1]:7"]

  private func stopLines(_ files: KeyValuePairs<String, String>) throws -> [String] {
    for (path, text) in files { host.files[path] = text }
    host.units.append(SystemdUnit(name: "vault.service", files: files.map(\.key)))
    try host.run("\(simplest) --pause a --pause=[::1]:7")
    return host.settings(in: path).filter { $0.hasPrefix("ExecStop") }
  }

  @Test func theUnitsOwnCommandsFollowThePause() throws {
    let unit = """
      [Unit]
      ExecStop=/not/in/this/section
      [Service]
      # ExecStop=/a/comment
      ExecStop = /bin/kill \\
      ; a comment within
      -INT $MAINPID
      ExecStopPost=/bin/true
      """
    #expect(
      try stopLines(["/lib/vault.service": unit, "/d/override.conf": "[Service]\nExecStop=-/b %n"])
        == pause + ["ExecStop=/bin/kill  -INT $MAINPID", "ExecStop=-/b %n"])
  }

  @Test func commandsThatWereResetOrComeLaterAreNotRepeated() throws {
    let lines = try stopLines([
      "/lib/vault.service": "[Service]\nExecStop=/a", "/d/10.conf": "[Service]\nExecStop=",
      "/d/z.conf": "[Service]\nExecStop=/z",
    ])
    #expect(lines == pause)
  }

  @Test func aLaterResetIsRefused() {
    let error = #expect(throws: StartupError.self) {
      try stopLines(["/lib/vault.service": "", "/d/z.conf": "[Service]\nExecStop=\nExecStop=/z"])
    }
    #expect(error?.description.hasPrefix("--pause: /d/z.conf resets ExecStop=") == true)
  }

  @Test func itGoesWithTheFlag() throws {
    #expect(try stopLines([:]) == pause)
    #expect(try host.run(simplest).systemctlCalls == ["daemon-reload", "restart \(service)"])
    #expect(host.files[path] == nil)
  }

  @Test func itNeedsCurl() {
    host.hasCurl = false
    #expect(throws: StartupError.self) { try stopLines([:]) }
  }

  @Test func unitsAreReadFromSystemctlShow() {
    let vault =
      "Id=openbao.service\nLoadState=loaded\nUID=[not set]\nFragmentPath=/u\nDropInPaths=/a /b"
    let shown = """
      Listen=[::]:8080 (Stream)
      Listen=192.0.2.1:443 (Stream)
      Id=\(socket)
      LoadState=loaded
      ActiveState=active
      UnitFileState=enabled

      Id=missing.socket
      LoadState=not-found

      \(vault)

      \(vault)
      """
    #expect(
      SystemdUnit.all(shown: shown) == [
        SystemdUnit(name: socket, isActive: true, isEnabled: true, ports: [8080, 443]),
        SystemdUnit(name: "openbao.service", files: ["/u", "/a", "/b"]),
      ])
  }
}
