import Testing

@testable import Configuration

struct CommandTests {
  @Test func theSummaryFitsOneScreenAndNamesRealFlags() throws {
    let lines = try output("-h")
    #expect(lines.count < 24)
    #expect(lines.allSatisfy { $0.count <= 80 })
    let all = lines.flatMap { $0.split { " ,".contains($0) } }.map(String.init)
    #expect(all.contains("CONSUL_HTTP_TOKEN."))
    #expect(all.contains("--help"))
    let ofSetup = ["--balancer", "--pause"]
    #expect(all.filter { $0.hasPrefix("--") && FlagSpec.all[$0] == nil } == ofSetup)
  }

  @Test func helpHasEveryFlagWithItsLetter() throws {
    let lines = try output("--help")
    for name in FlagSpec.all.keys {
      let letter = FlagSpec.letters.first { $0.value.name == name }.map { "-\($0.key), " } ?? ""
      #expect(lines.contains { ($0 + " ").hasPrefix("  \(letter)\(name) ") }, "\(name)")
    }
  }

  @Test(arguments: ["--help", "--hel", "-h", "-Sh", "--version", "-SV"])
  func helpAndVersionWinOverErrors(flag: String) throws {
    #expect(try output("--workers 0 \(flag)", ["VAULT_REDIRECTOR_PORTS": "1"]) == output(flag))
  }

  @Test func theCheckPrintsConsulSettingsAndAVerdict() throws {
    let line = "--check-config -P0 -SI --datacenter eu --require-tag a --json \(consul)"
    let lines = try output(line, ["CONSUL_HTTP_TOKEN": "secret"])
    let expected = [
      ("warning", "--json"), ("TLS", "none"), ("discovery", consul),
      ("Consul token", "CONSUL_HTTP_TOKEN"), ("service", "vault"), ("service", "eu"),
      ("active node", "tag active"), ("active node", "requires tag a"),
      ("redirect target", "https"), ("redirect target", "--target ip"),
    ]
    for (key, part) in expected { #expect(try value(of: key, in: lines).contains(part)) }
    #expect(!lines.joined().contains("secret"))
    let verdict = try #require(lines.last)
    #expect(verdict.contains(" valid"))
    #expect(verdict.contains("1 warning"))
  }

  @Test func theCheckPrintsProbeSettings() throws {
    let lines = try output("--check-config -P0 --vault-addr http://127.0.0.1:1")
    let expected = [
      ("discovery", "http://127.0.0.1:1"), ("redirect target", "--vault-addr"),
      ("probes", "every 1s"), ("probes", "timeout 2s"),
    ]
    for (key, part) in expected { #expect(try value(of: key, in: lines).contains(part)) }
    #expect(lines.last?.hasSuffix(" valid") == true)
  }

  /// The rest of the line that begins with `key: `.
  private func value(of key: String, in lines: [String]) throws -> String {
    let line = try #require(lines.first { $0.hasPrefix("\(key): ") })
    return String(line.trimmingPrefix("\(key): "))
  }

  @Test func theCheckReportsEveryInvalidValue() throws {
    let lines = try output("--hold x \(consul) -P x", ["VAULT_REDIRECTOR_CHECK_CONFIG": "1"])
    try #require(lines.count == 3)
    for flag in ["--hold", "--port"] { #expect(lines.contains { $0.contains(flag) }) }
    #expect(lines[2].contains("invalid"))
    #expect(lines[2].contains("2 errors"))
  }

  @Test(arguments: [("PORTS", "1"), ("PORT", ""), ("HTTPS", "maybe")])
  func someVariablesAreUsageErrorsEvenInTheCheck(suffix: String, value: String) {
    let error = #expect(throws: CommandError.self) {
      try output("--check-config \(consul)", ["VAULT_REDIRECTOR_" + suffix: value])
    }
    #expect(error?.exitCode == .usage)
  }
}
