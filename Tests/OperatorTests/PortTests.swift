import Configuration
import Testing

@testable import Operator

/// What set-up and the diagnosis do about ports that systemd has lost.
@Suite struct PortTests {
  let host = FakeHost()
  let relay = SystemdUnit.passthroughSocket

  private func diagnose() throws -> ExitCode {
    host.begin()
    return try ServiceDiagnosis(host: host).run(asJSON: false)
  }

  @Test func theServiceWantsEachOfItsSockets() {
    host.setUp("\(simplest) --passthrough-listen :8082")
    #expect(
      host.lines(in: host.layout.socketsDropIn) == [
        "[Unit]", "Wants=\(SystemdUnit.socket) \(relay)", "[Service]",
        "Environment=REDIRECTOR_SOCKET_ONLY=1",
      ])
    host.setUp("\(simplest) --unset passthrough-listen")
    #expect(host.lines(in: host.layout.socketsDropIn).contains("Wants=\(SystemdUnit.socket)"))
  }

  @Test func aRollbackReopensThePassthroughPortThatWasToBeRemoved() {
    host.setUp("\(simplest) --passthrough-listen :8082")
    #expect(host.setUp("\(simplest) --unset passthrough-listen --health-listen :80") == .osError)
    #expect(host.systemd.process?.ports == [8080, 8082])
  }

  @Test func aPortThatTheProcessLacksFailsTheDiagnosisAndSetupReopensIt() throws {
    let line = "\(simplest) --passthrough-listen :8082"
    host.setUp(line)
    #expect(try diagnose() == .success)
    host.systemd.units[relay]?.isDead = true
    try host.systemctl(["restart", SystemdUnit.service])
    #expect(try diagnose() == .unavailable)
    #expect(host.hasPrinted("does not listen on port 8082 of \(relay)"))

    #expect(host.setUp(line) == .success)
    #expect(host.systemd.process?.ports == [8080, 8082])
  }

  @Test func setupRestoresAPortThatOnlyTheProcessStillHas() throws {
    let line = "\(simplest) --port 8443"
    host.setUp(line)
    host.listeners = [8443: [0]]
    try host.perform(.remove(host.layout.portDropIn))
    try host.systemctl(["daemon-reload"])
    #expect(host.setUp(line) == .success)
    try host.systemctl(["restart", SystemdUnit.service])
    #expect(host.systemd.process?.ports == [8443])
  }

  @Test func aRollbackThatClosesAPortSaysSo() throws {
    let failing = "\(simplest) --port 8443 --health-listen :80"
    host.setUp("\(simplest) --port 8443")
    #expect(host.setUp(failing) == .osError)
    #expect(!host.hasPrinted("no longer listens"))

    try host.perform(.remove(host.layout.portDropIn))
    try host.systemctl(["daemon-reload"])
    #expect(host.setUp(failing) == .osError)
    #expect(host.hasPrinted("no longer listens on port 8443"))
    #expect(host.output.last == "unchanged: rolled back to the previous settings")
  }

  @Test func portsAreNotComparedIfTheSocketUnitWasInactive() throws {
    host.setUp("\(simplest) --port 8443")
    try host.perform(.remove(host.layout.portDropIn))
    try host.systemctl(["daemon-reload"])
    try host.systemctl(["stop", SystemdUnit.socket])
    #expect(host.setUp("\(simplest) --port 8443 --health-listen :80") == .osError)
    #expect(host.systemd.process?.ports == [8080])
    #expect(!host.hasPrinted("no longer listens"))
  }

  @Test func onlyTCPPortsAreCompared() {
    let lines = [
      "[::]:443 (Stream)", "192.0.2.1:8443 (Stream)", "[fe80::1]:80%eth0 (Stream)",
      "/run/a:1 (Stream)", "@a:2 (Stream)", "vsock:2:3 (Stream)", "[::]:53 (Datagram)",
    ]
    #expect(SystemdUnit(properties: ["Listen": lines]).tcpPorts == [443, 8443, 80])
  }
}
