package import Configuration
package import Discovery
import Sys
import Telemetry

/// `--diagnose`: runs discovery once, checks the result as a client would, and prints each check.
///
/// - Parameter vaultSecurity: The CAs and the client certificate for connecting to the target.
package func diagnose(
  _ configuration: DaemonConfiguration, vaultSecurity: OutboundSecurity, asJSON: Bool
) throws(CommandError) -> ExitCode {
  let (report, _) = runChecks(configuration, vaultSecurity: vaultSecurity)
  try Console.print(asJSON ? jsonLine(report) : report.text)
  return report.exitCode
}

/// Runs discovery and every `DiagnosticCheck`. Returns the report, and what discovery found. The
/// report lacks `Advice.all`, which only `ServiceDiagnosis` adds.
func runChecks(
  _ configuration: DaemonConfiguration, vaultSecurity: OutboundSecurity
) -> (DiagnosticReport, NodeTable) {
  let table = discoverOnce(configuration)
  let nodeNameRemedy = NodeNameRemedy(for: configuration.discovery)
  let checks: [any DiagnosticCheck] = [
    SettingsCheck(configuration: configuration),
    CertificateCheck(
      tls: configuration.tls, settings: configuration.settings, now: WallClock.now()),
    ClusterCheck(table: table, nodeNameRemedy: nodeNameRemedy),
    LocationCheck(
      table: table, nodeNameRemedy: nodeNameRemedy, security: vaultSecurity,
      servesTLS: configuration.tls != nil,
      relays: configuration.passthrough != nil,
      listensOnLoopback: configuration.endpoints.allSatisfy {
        $0.name != .public || $0.address.isLoopback
      }),
    PassthroughCheck(
      settings: configuration.passthrough, table: table,
      hasRemoteClients: configuration.endpoints.contains {
        $0.name == .passthrough && !$0.address.isLoopback
      }),
  ]
  let report = DiagnosticReport(
    checks: checks.flatMap { $0.run() }, advice: configuration.passthroughTradeOffs.map(Advice.init)
  )
  return (report, table)
}

/// One topic of `--diagnose`.
protocol DiagnosticCheck {
  /// Returns no results if the topic does not apply. It may block on the network.
  func run() -> [CheckResult]
}

/// A caution to append to any remedy that may make the operator change Vault's `api_addr`. The OIDC
/// issuer defaults to `api_addr`, so the change could invalidate identity tokens.
let issuerCaution = "; before you change api_addr, set Vault's OIDC issuer, which defaults to it"

/// The remedy for a node whose name resolves to loopback on this host. Debian's installer and
/// cloud-init map the host's own name to loopback in /etc/hosts.
let hostsRemedy = "give that name this host's real address in /etc/hosts, in place of 127.0.1.1"
