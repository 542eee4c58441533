import Discovery
import Testing

@testable import Configuration

struct WarningTests {
  private static let node = "--vault-addr https://127.0.0.1:1"
  private static let tls = "-S -c a \(consul)"

  @Test(arguments: [
    ("--hold 1 --hold 2 \(consul)", "--hold: is given more than once"),
    ("--max-request-line 64k \(consul)", "--max-request-line: has no effect above --max-head"),
    ("--tls-min 1.3 \(consul)", "--tls-min: has no effect"),
    ("--cert-watch off \(consul)", "--cert-watch: has no effect"),
    ("--probe-interval 2 \(consul)", "--probe-interval: has no effect"),
    ("--vault-cacert a \(consul)", "--vault-cacert: has no effect"),
    ("--log-path off \(consul)", "--log-path: has no effect"),
    ("--proxy-header-timeout 1 \(consul)", "--proxy-header-timeout: has no effect"),
    ("--hold 0 --hold-max 5 \(consul)", "--hold-max: has no effect"),
    ("--allow-downgrade \(consul)", "--allow-downgrade: has no effect"),
    ("--json \(consul)", "--json: has no effect"),
    ("--stale-limit 1 \(consul)", "--stale-limit: has no effect below 2s"),
    ("--active-tag a -C b \(consul)", "--active-tag: has no effect"),
    ("--service a \(node)", "--service: has no effect"),
    ("-p 1 \(node)", "--poll-interval: has no effect"),
    ("--client-depth 1 \(tls)", "--client-depth: has no effect"),
    ("--tls-policy modern --tls-ciphers A \(tls)", "--tls-ciphers: has no effect"),
    ("--ticket-key-file a --ticket-key-state b \(tls)", "--ticket-key-state: has no effect"),
    ("--require-tag a,b \(consul)", "--require-tag: the comma"),
    ("--service \"vault\" \(consul)", "--service: the quotes"),
    ("--service vault␣#␣ours \(consul)", "--service: the # comment"),
  ])
  func startsWithAWarning(line: String, start: String) throws {
    let warnings = try configure(line).warnings
    #expect(warnings.count == 1 && warnings[0].hasPrefix(start), "\(warnings)")
  }

  @Test(arguments: [
    consul, "\(consul),␣127.0.0.2:1,", "-SS -vv --hold 1 --hold 1 \(consul)", "--ip=false \(node)",
    "--max-head 8k \(consul)", "--tls-min 1.3 --tls-ciphers A:@SECLEVEL=3 \(tls)",
    "--target-template HTTPS://{node}.example.com:8200/ \(consul)",
  ])
  func startsWithoutAWarning(line: String) throws {
    #expect(try configure(line).warnings == [])
  }

  @Test func aWarningNamesItsVariable() throws {
    let warnings = try configure(consul, ["VAULT_REDIRECTOR_TLS_MIN": "1.3"]).warnings
    #expect(warnings == ["VAULT_REDIRECTOR_TLS_MIN: --tls-min: has no effect without --cert-path"])
  }

  @Test(arguments: ["0", "0.01"])
  func theShortestPollIntervalsAreAccepted(text: String) throws {
    let configuration = try configure("-p \(text) \(consul)")
    let source =
      if case .consul(let source) = configuration.discovery.source { source } else {
        ConsulSettings?.none
      }
    #expect(source?.pollInterval == .milliseconds(10))
  }
}
