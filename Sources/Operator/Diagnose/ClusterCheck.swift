import Discovery
import Redirect

/// Reports what discovery found: Consul and its token, the members, and the active node.
struct ClusterCheck: DiagnosticCheck {
  static let activeNodeCheck = "active_node"
  static let caBundleRemedy =
    "give the nodes' root CA with --vault-cacert, or install ca-certificates if that CA is public"
  static let expiryRemedy =
    "renew what has expired: the node's certificate, its intermediate, or the CA in --vault-cacert; "
    + "Vault reads a renewed file at a SIGHUP, but with Consul, first make sure that the node stays "
    + "registered: see \"A node that leaves Consul\" in prepare.md"

  let table: NodeTable
  let nodeNameRemedy: NodeNameRemedy?

  func run() -> [CheckResult] {
    guard table.status.source == .consul else { return members + clusters + [activeNode] }
    let consul = consul
    // Without Consul's list, the other checks would only repeat this failure.
    return consul.status == .fail ? [consul] : [consul] + members + clusters + [activeNode]
  }

  private var consul: CheckResult {
    guard table.rows.isEmpty else {
      return .ok("consul", "instances of the service: \(table.rows.count)")
    }
    return .fail("consul", table.reason ?? "no response", remedy: consulRemedy)
  }

  private var consulRemedy: String {
    if table.faults.contains(.notConsul) {
      return "give Consul's address, or --vault-seed in its place"
    }
    if table.faults.contains(.consulSocketDenied) {
      return "the service needs a group just for the socket, in SupplementaryGroups=; follow "
        + "\"Consul's Unix socket\" in security.md, so that you do not lock out the socket's other "
        + "users, such as Vault"
    }
    if table.faults.contains(.noCABundle) {
      return "give Consul's CA with CONSUL_CACERT, or install ca-certificates if that CA is public"
    }
    if table.faults.contains(.expiredCertificate) {
      return "renew what has expired: Consul's certificate, its intermediate, or the CA in "
        + "CONSUL_CACERT"
    }
    return "check Consul's address and --service; with ACLs, the token in CONSUL_HTTP_TOKEN or "
      + "CONSUL_HTTP_TOKEN_FILE needs service:read and node:read; start the Consul agents on Vault's "
      + "hosts; if Vault has left Consul at a SIGHUP, follow \"Add a registration block\" in "
      + "prepare.md"
  }

  private var memberChecks: [MemberCheck] {
    table.status.nodes.map { MemberCheck(node: $0, table: table, nodeNameRemedy: nodeNameRemedy) }
  }

  private var members: [CheckResult] { memberChecks.map(\.result) }

  private var clusters: [CheckResult] {
    table.status.warnings.compactMap { warning in
      // Skip this warning, because `LocationCheck` reports it.
      if case .unresolvedTarget = warning { return nil }
      return .warn("cluster", warning.text, remedy: warning.remedy)
    }
  }

  private var activeNode: CheckResult {
    let name = Self.activeNodeCheck
    guard let node = table.node else {
      let reason = table.reason ?? "no node is active"
      return .fail(name, reason + maintenanceNote, remedy: noTargetRemedy)
    }
    let message = "\(node.name), at \(node.target.origin)"
    guard let warning = table.status.lastError else { return .ok(name, message) }
    return .warn(name, "\(message), but: \(warning)", remedy: "correct that cause; \(verdicts)")
  }

  /// Why each node is or is not the target, as in the last column of `--print-target`. The remedies
  /// include this text, because `vault-redirector-diagnose` does not accept `--print-target`.
  private var verdicts: String {
    let verdicts = table.rows.map { row in
      "\(row.name) is \(row.verdict.replacing("no: ", with: "not chosen: ", maxReplacements: 1))"
    }
    return verdicts.isEmpty ? "no node is known" : verdicts.joined(separator: "; ")
  }

  /// A note that a running daemon may still have a target, although the diagnosis found none.
  ///
  /// Suppose that the target goes into Consul maintenance but stays active. A daemon with probes
  /// keeps that target. The diagnosis starts without a target, and so skips the node. A daemon
  /// without probes skips the node too, so the note is then empty.
  private var maintenanceNote: String {
    guard table.status.isVerified, !table.nodesInMaintenance.isEmpty else { return "" }
    let names = table.nodesInMaintenance.joined(separator: " or ")
    return "; a running redirector keeps \(names) in spite of the maintenance, if that node "
      + "already had the clients and is still active"
  }

  private var noTargetRemedy: String {
    if table.status.nodes.contains(where: { $0.state == .active && $0.fault == .notAllowed }) {
      return MemberCheck.allowRemedy
    }
    // A missing `--checkid` check matters only without probes. Probes find the active node anyway.
    if let check = table.missingCheck, !table.status.isVerified {
      return
        "no listed instance has the check \(check) that -C (--checkid) names, so even the leader "
        + "counts as a standby; remove -C, or give it the ID of a check that passes only on the leader"
    }
    if memberChecks.contains(where: \.isUnhealthy) { return "fix the members above; \(verdicts)" }
    if consulListsOnlyStandbys { return "\(Self.unlistedLeaderRemedy); \(verdicts)" }
    // The advice on the seed and `api_addr` applies only with seeds. It also does not help if the
    // leader is excluded for using plain http.
    guard table.status.source == .seed, !table.faults.contains(.downgrade) else {
      return "correct what excludes the leader; \(verdicts)"
    }
    return "check that the seed serves /v1/sys/leader, and that api_addr is each node's own URL"
      + issuerCaution
  }

  private var consulListsOnlyStandbys: Bool {
    guard table.status.source == .consul else { return false }
    return table.status.nodes.allSatisfy { $0.state == .standby || $0.state == .performanceStandby }
  }

  private static let unlistedLeaderRemedy =
    "Consul's list may lack the leader, which `vault status` at a standby names; if the list lacks "
    + "that node, check the Consul agent on its host and the ACLs of the redirector's token, or step "
    + "the node down at its own address; otherwise read Vault's log"
}
