import Configuration
import TestSupport
import Testing

@testable import Operator

@Suite struct TokenChangeTests {
  let host = FakeHost()
  let token = Scratch.file("token")
  let signal = "kill --kill-who=main --signal=HUP vault-redirector.service"

  private var copy: String? { host[file: FileKind.consulToken.paths(in: host.layout)[0]] }

  init() throws {
    host[file: token] = "first\n"
    let line = "127.0.0.1:8500 -S --balancer nlb --passthrough-listen :8082"
    #expect(host.setUp(line, environment: ["CONSUL_HTTP_TOKEN_FILE": token]) == .success)
    host[file: token] = "second\n"
  }

  private func update(_ flags: String = "") -> ExitCode {
    host.setUp("--update CONSUL_HTTP_TOKEN_FILE=\(token) \(flags)")
  }

  @Test func aNewTokenKeepsTheProcess() {
    let process = host.systemd.process
    #expect(update("--dry-run") == .success && host.hasPrinted("would run systemctl \(signal)"))
    #expect(update() == .success && host.hasPrinted("trying the new settings as the service"))
    #expect(copy == "second\n" && host.systemd.process == process)
    #expect(host.systemctlCalls == ["daemon-reload", signal])
    #expect(update() == .success && host.steps == 0)
  }

  @Test func aTokenThatFindsNoActiveNodeIsRejected() {
    host.finding = FakeHost.down
    #expect(update() == .unavailable && host.steps == 0 && copy == "first\n")
  }

  @Test func anotherChangeStillRestarts() {
    #expect(update("--hold 50") == .success)
    #expect(host.systemctlCalls == ["daemon-reload", "restart vault-redirector.service"])
  }

  @Test func aStoppedServiceIsStartedAndGetsNoSignal() {
    host.systemd.stop(SystemdUnit.service)
    #expect(update() == .success && host.systemd.process != nil)
    #expect(!host.systemctlCalls.contains(signal))
  }

  @Test(arguments: [FakeHost.Fault.error, .kill])
  func theSignalIsNotLostInAnInterruptedRun(fault: FakeHost.Fault) {
    let files = host.files
    let process = host.systemd.process
    #expect(update() == .success)
    for step in 1...host.steps {
      host.files = files
      host.fault = (fault, step)
      _ = update()
      let isComplete = host.hasPrinted("the new settings are in effect")
      host.fault = nil
      #expect(isComplete || update() == .success)
      #expect(host.systemctlCalls.contains(signal) && copy == "second\n", "step \(step)")
      #expect(host.systemd.process == process)
    }
  }
}
