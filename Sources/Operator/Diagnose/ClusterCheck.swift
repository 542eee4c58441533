import Discovery
import Redirect

/// What discovery found: Consul and its token, the members, and the active node.
struct ClusterCheck: DiagnosticCheck {
  static let activeNodeCheck = "active_node"
  static let caBundleRemedy =
    "give the nodes' root CA with --vault-cacert, or install ca-certificates if that CA is public"
  static let expiryRemedy =
    "renew what has expired: the node's certificate, its intermediate, or the CA in --vault-cacert; "
    + "Vault reads a renewed file at a SIGHUP"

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
      return "create a group just for the socket, let it open the socket and enter its directory, "
        + "add it to the service with SupplementaryGroups=, and restart the service; see security.md"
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
      + "hosts; a Vault that has left Consul at a SIGHUP needs a restart"
  }

  private var members: [CheckResult] {
    table.status.nodes.map { node in
      let message = "\(node.name) is \(node.state.rawValue)"
      guard var remedy = Self.remedy(for: node) else { return .ok("member", message) }
      if node.state == .refusing, let host = table.loopbackHosts[node.name] {
        remedy = "\(host) resolves to loopback on this host; if Vault runs, " + hostsRemedy
      }
      if let nodeNameRemedy, nodeNameRemedy.applies(to: node) {
        remedy += "; or, \(nodeNameRemedy.text)"
      }
      let reason = node.reason.map {
        $0.hasPrefix(node.state.rawValue)
          ? String($0.dropFirst(node.state.rawValue.count)) : " (\($0))"
      }
      return .warn("member", message + (reason ?? ""), remedy: remedy)
    }
  }

  private var clusters: [CheckResult] {
    table.status.warnings.compactMap { warning in
      // `LocationCheck` reports this warning.
      if case .unresolvedTarget = warning { return nil }
      return .warn("cluster", warning.text, remedy: warning.remedy)
    }
  }

  private var activeNode: CheckResult {
    let name = Self.activeNodeCheck
    guard let node = table.node else {
      return .fail(name, table.reason ?? "no node is active", remedy: noTargetRemedy)
    }
    let message = "\(node.name), at \(node.target.origin)"
    guard let warning = table.status.lastError else { return .ok(name, message) }
    return .warn(name, "\(message), but: \(warning)", remedy: "see --print-target")
  }

  private var noTargetRemedy: String {
    if table.status.nodes.contains(where: { $0.state == .active && $0.fault == .notAllowed }) {
      return Self.allowRemedy
    }
    let details = "--print-target shows why each node is not selected"
    // Probes find the active node without that check.
    if let check = table.missingCheck, !table.status.isVerified {
      return
        "no listed instance has the check \(check) that -C (--checkid) names, so even the leader "
        + "counts as a standby; remove -C, or give it the ID of a check that passes only on the leader"
    }
    if members.contains(where: { $0.status != .ok }) { return "fix the members above; \(details)" }
    if consulListsOnlyStandbys { return "\(Self.unlistedLeaderRemedy); \(details)" }
    // The reason for a downgrade has its own remedy, which a general one would contradict.
    guard table.status.source == .seed, !table.faults.contains(.downgrade) else { return details }
    return "check that the seed serves /v1/sys/leader, and that api_addr is each node's own URL"
  }

  private var consulListsOnlyStandbys: Bool {
    guard table.status.source == .consul else { return false }
    return table.status.nodes.allSatisfy { $0.state == .standby || $0.state == .performanceStandby }
  }

  private static let unlistedLeaderRemedy =
    "Consul's list may lack the leader, which `vault status` at a standby names; if the list lacks "
    + "that node, check the Consul agent on its host and the ACLs of the redirector's token, or step "
    + "the node down at its own address; otherwise read Vault's log"
  private static let allowRemedy = "if this node is yours, add its host to --allow-target"
  private static let reachRemedy =
    "check that Vault runs at this address, and that this host can reach it"

  /// Nil for a healthy state.
  private static func remedy(for node: NodeReport) -> String? {
    switch node.state {
    case .unknown where node.fault == .notAllowed: allowRemedy
    case .unreachable where node.fault == .unresolvedName: "check the name, and this host's DNS"
    case .unreachable where node.fault == .noCABundle: caBundleRemedy
    case .unreachable where node.fault == .probeTimedOut:
      "\(reachRemedy); for a slow node, raise --probe-timeout"
    case .untrusted where node.fault == .expiredCertificate: expiryRemedy
    case .active, .standby, .performanceStandby: nil
    case .sealed: "unseal it"
    case .uninitialized: "join it to the cluster"
    case .removed, .disasterRecoverySecondary: "remove it from the list of nodes"
    case .standbyWithoutActive: "check its connection to the other nodes' cluster port"
    case .critical: "see its failing check in Consul; a sealed node has one"
    case .untrusted: "check its scheme and port, its certificate's names, and --vault-cacert"
    case .unauthorized:
      "set VAULT_CLIENT_CERT and VAULT_CLIENT_KEY to a certificate that it accepts"
    case .rateLimited: "add sys/health and sys/leader to the quota's rate_limit_exempt_paths"
    default: reachRemedy
    }
  }
}
