import Testing

@testable import Configuration

struct CommandTests {
  @Test func theSummaryFitsOneScreenAndNamesRealFlags() throws {
    let lines = try output("-h")
    #expect(lines.count < 24 && lines.allSatisfy { $0.count <= 80 })
    let all = lines.flatMap { $0.split { " ,".contains($0) } }.map(String.init)
    #expect(all.contains("CONSUL_HTTP_TOKEN.") && all.contains("--help"))
    #expect(all.filter { $0.hasPrefix("--") && FlagSpec.all[$0] == nil } == [])
  }

  @Test func helpHasEveryFlagWithItsLetter() throws {
    let lines = try output("--help")
    for name in FlagSpec.all.keys {
      let letter = FlagSpec.letters.first { $0.value == name }.map { "-\($0.key), " } ?? ""
      #expect(lines.contains { ($0 + " ").hasPrefix("  \(letter)\(name) ") }, "\(name)")
    }
  }

  @Test(arguments: ["--help", "--hel", "-h", "-Sh", "--version", "-SV"])
  func helpAndVersionWinOverErrors(flag: String) throws {
    #expect(try output("--workers 0 \(flag)", ["VAULT_REDIRECTOR_PORTS": "1"]) == output(flag))
  }

  @Test func theCheckPrintsConsulSettingsAndAVerdict() throws {
    let line = "--check-config -P0 -SI --datacenter eu --require-tag a --json \(consul)"
    #expect(
      try output(line, ["CONSUL_HTTP_TOKEN": "secret"]) == [
        "warning: --json: has no effect without --print-target or --diagnose",
        "TLS: none, the port speaks plain HTTP", "discovery: Consul at 127.0.0.1:8500",
        "Consul token: from CONSUL_HTTP_TOKEN", "service: vault, datacenter eu",
        "active node: by tag active, or passing checks if Vault registered no tags; requires tag a",
        "redirect target: https, by --target ip", "configuration is valid, with 1 warning",
      ])
  }

  @Test func theCheckPrintsProbeSettings() throws {
    #expect(
      try output("--check-config -P0 --vault-addr http://127.0.0.1:1").dropFirst() == [
        "discovery: probes of http://127.0.0.1:1",
        "redirect target: the active node's --vault-addr",
        "probes: every 1s, timeout 2s", "configuration is valid",
      ])
  }

  @Test func theCheckReportsEveryInvalidValue() throws {
    let lines = try output("--hold x \(consul) -P x", ["VAULT_REDIRECTOR_CHECK_CONFIG": "1"])
    #expect(lines.count == 3 && lines.last == "configuration is invalid: 2 errors")
  }

  @Test(arguments: [("PORTS", "1"), ("PORT", ""), ("HTTPS", "maybe")])
  func someVariablesAreUsageErrorsEvenInTheCheck(end: String, value: String) {
    let error = #expect(throws: StartupError.self) {
      try output("--check-config \(consul)", ["VAULT_REDIRECTOR_" + end: value])
    }
    #expect(error?.exitCode == .usage)
  }
}
