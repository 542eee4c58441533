import Testing

@testable import Operator

@Suite struct RestartCheckTests {
  private static let program = "/usr/bin/vault-redirector"

  private static func command(_ key: String, _ line: String) -> String {
    "\(key)={ path=\(program) ; argv[]=\(line) ; ignore_errors=no ; pid=0 ; status=0/0 }\n"
  }

  private func check(adding lines: String = "", socket: String = "active") -> RestartCheck {
    let program = Self.program
    let shown =
      "Id=vault-redirector.service\nLoadState=loaded\n"
      + "After=vault-redirector.socket consul.service\n"
      + Self.command("ExecStartPre", "\(program) --check-config $OPTIONS")
      + Self.command("ExecStart", "\(program) $OPTIONS")
      + Self.command("ExecStop", "\(program) --operator try-restart $OPTIONS") + lines
      + "\nId=vault-redirector.socket\nLoadState=loaded\nFileDescriptorName=https\n"
      + "ActiveState=\(socket)\n"
    let units = SystemdUnit.all(shown: shown)
    return RestartCheck(service: units[0], sockets: [units[1]])
  }

  @Test func thePackagedUnitRestartsQuickly() {
    let jobs = Jobs(
      listed: "7 vault-redirector.service restart running\n8 ssh.service stop waiting")
    #expect(jobs.type(for: SystemdUnit.service) == "restart")
    #expect(check().obstacle(beside: jobs) == nil)
  }

  @Test(arguments: ["ExecStartPre", "ExecStart", "ExecCondition", "ExecStopPost"])
  func anAddedCommandDrains(key: String) {
    #expect(check(adding: Self.command(key, "/bin/sleep 15")).obstacle?.contains(key + "=") == true)
  }

  @Test func aSocketThatHasStoppedDrains() {
    #expect(check(socket: "inactive").obstacle == "no socket unit listens for clients")
  }

  @Test(arguments: ["consul.service", "vault-redirector.socket"])
  func aStartThatHasToWaitDrains(unit: String) {
    let jobs = Jobs(listed: "9 \(unit) restart waiting\n")
    #expect(check().obstacle(beside: jobs) == "the start has to wait for \(unit)")
  }
}
