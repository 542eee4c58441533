import Discovery
import Testing

@testable import Configuration

struct WarningTests {
  private static let node = "--vault-addr https://127.0.0.1:1"
  private static let tls = "-S -c a \(consul)"

  @Test(arguments: [
    ("--hold 1 --hold 2 \(consul)", "--hold", "more than once"),
    ("--max-request-line 64k \(consul)", "--max-request-line", "--max-head"),
    ("--tls-min 1.3 \(consul)", "--tls-min", "no effect"),
    ("--cert-watch off \(consul)", "--cert-watch", "no effect"),
    ("--probe-interval 2 \(consul)", "--probe-interval", "no effect"),
    ("--vault-cacert a \(consul)", "--vault-cacert", "no effect"),
    ("--log-path off \(consul)", "--log-path", "no effect"),
    ("--proxy-header-timeout 1 \(consul)", "--proxy-header-timeout", "no effect"),
    ("--hold 0 --hold-max 5 \(consul)", "--hold-max", "no effect"),
    ("--allow-downgrade \(consul)", "--allow-downgrade", "no effect"),
    ("--json \(consul)", "--json", "no effect"),
    ("--stale-limit 1 \(consul)", "--stale-limit", "2s"),
    ("--active-tag a -C b \(consul)", "--active-tag", "no effect"),
    ("--service a \(node)", "--service", "no effect"),
    ("-p 1 \(node)", "--poll-interval", "no effect"),
    ("--client-depth 1 \(tls)", "--client-depth", "no effect"),
    ("--tls-policy modern --tls-ciphers A \(tls)", "--tls-ciphers", "no effect"),
    ("--ticket-key-file a --ticket-key-state b \(tls)", "--ticket-key-state", "no effect"),
    ("--require-tag a,b \(consul)", "--require-tag", "comma"),
    ("--service \"vault\" \(consul)", "--service", "quotes"),
    ("--service vault␣#␣ours \(consul)", "--service", "comment"),
  ])
  func startsWithAWarning(line: String, flag: String, cause: String) throws {
    let warnings = try configure(line).warnings
    try #require(warnings.count == 1, "\(warnings)")
    #expect(warnings[0].hasPrefix("\(flag): "), "\(warnings)")
    #expect(warnings[0].contains(cause), "\(warnings)")
  }

  @Test(arguments: [
    consul, "\(consul),␣127.0.0.2:1,", "-SS -vv --hold 1 --hold 1 \(consul)", "--ip=false \(node)",
    "--max-head 8k \(consul)", "--tls-min 1.3 --tls-ciphers A:@SECLEVEL=3 \(tls)",
    "--target-template HTTPS://{node}.example.com:8200/ \(consul)",
  ])
  func startsWithoutAWarning(line: String) throws {
    #expect(try configure(line).warnings == [])
  }

  @Test(arguments: [true, false]) func aUnitsCheckCannotSeeThePassthroughSocket(isUnit: Bool) throws
  {
    let lines = try output(
      "--check-config --passthrough-proxy-protocol v2 \(consul)",
      isUnit ? ["INVOCATION_ID": "1"] : [:])
    #expect(lines.contains { $0.contains("has no effect") } == !isUnit)
  }

  @Test func consulsAddressIsNamedForItsMissingVariable() throws {
    let error = try #require(failure("", ["VAULT_REDIRECTOR_CONSUL_HOST_PORT": consul]))
    #expect(error.exitCode == .usage && error.message.hasSuffix("use CONSUL_HTTP_ADDR"))
  }

  @Test func aWarningNamesItsVariable() throws {
    let warnings = try configure(consul, ["VAULT_REDIRECTOR_TLS_MIN": "1.3"]).warnings
    try #require(warnings.count == 1)
    #expect(warnings[0].hasPrefix("VAULT_REDIRECTOR_TLS_MIN: --tls-min: "))
    #expect(warnings[0].contains("--cert-path"))
  }

  @Test(arguments: ["0", "0.01"])
  func theShortestPollIntervalsAreAccepted(text: String) throws {
    let configuration = try configure("-p \(text) \(consul)")
    guard case .consul(let source) = configuration.discovery.source else {
      Issue.record("the source is not Consul")
      return
    }
    #expect(source.pollInterval == .milliseconds(10))
  }
}
