import Discovery
import Redirect

/// One node's line in the diagnosis.
struct MemberCheck {
  static let allowRemedy =
    "if this node is yours, add its host to --allow-target, with a pattern that covers future nodes"
  private static let reachRemedy =
    "check that Vault runs at this address, and that this host can reach it"

  let node: NodeReport
  let table: NodeTable
  let nodeNameRemedy: NodeNameRemedy?

  var result: CheckResult {
    guard let remedy else { return .ok("member", message) }
    return .warn("member", message, remedy: remedy)
  }

  /// Whether the node's state is a problem, such as sealed. An excluded node can still be healthy.
  var isUnhealthy: Bool { stateRemedy != nil }

  private var message: String {
    var state = node.state.rawValue
    var reasons: [String] = []
    if isUnhealthy, let reason = node.reason {
      if reason.hasPrefix(state) { state = reason } else { reasons.append(reason) }
    }
    if let exclusion = node.exclusion?.text, !reasons.contains(exclusion) {
      reasons.append(exclusion)
    }
    let details = reasons.isEmpty ? "" : " (\(reasons.joined(separator: "; ")))"
    return "\(node.name) is \(state)\(details)"
  }

  private var remedy: String? {
    guard let stateRemedy else { return standbyRemedy }
    if node.state == .refusing, let host = table.loopbackHosts[node.name] {
      return "\(host) resolves to loopback on this host; if Vault runs, " + hostsRemedy
    }
    if let nodeNameRemedy, nodeNameRemedy.applies(to: node) {
      return "\(stateRemedy); or, \(nodeNameRemedy.text)"
    }
    return stateRemedy
  }

  /// The remedy for a standby that is excluded because of its address, and otherwise nil.
  ///
  /// Other exclusions get no warning here. It can be normal for a Consul instance to lack a
  /// required tag or the `--checkid` check. A node of another cluster has its own warning.
  private var standbyRemedy: String? {
    guard node.state != .active, case .address = node.exclusion else { return nil }
    return "it would get no client as the leader; \(addressRemedy)"
  }

  private var addressRemedy: String {
    if case .address(_, fault: .notAllowed) = node.exclusion { return Self.allowRemedy }
    return switch table.status.source {
    case .consul: "correct its address and port in Consul, --target or --target-template"
    case .probe: "correct its DNS records, --vault-addr or --target-template"
    case .seed: "correct its DNS records, its api_addr or --target-template"
    }
  }

  /// The remedy for a node whose state is unknown. A node that is excluded for its address or its
  /// Consul entry may not have been probed. For such a node, the remedy addresses the exclusion.
  private var unknownRemedy: String {
    switch node.exclusion {
    case .address:
      addressRemedy
    case .missingTag(let tag):
      "Consul lacks the tag \(tag) for this node; if it is yours, add that tag or correct --require-tag"
    case .missingRegistration:
      "Consul lacks Vault's own registration at this target, and so would not show it as active; see "
        + "\"Add a registration block\" and \"A node that is registered twice\" in prepare.md"
    case _ where table.status.isVerified:
      Self.reachRemedy
    default:
      "Consul lacks a tag for this node's role; check that the node gets the tag of --active-tag as "
        + "the leader, or add --verify-target, which needs https targets"
    }
  }

  /// The remedy for the node's state, or nil if the state is healthy.
  private var stateRemedy: String? {
    switch node.state {
    case .unknown: unknownRemedy
    case .unreachable where node.fault == .unresolvedName: "check the name, and this host's DNS"
    case .unreachable where node.fault == .noCABundle: ClusterCheck.caBundleRemedy
    case .unreachable where node.fault == .probeTimedOut:
      "\(Self.reachRemedy); for a slow node, raise --probe-timeout"
    case .untrusted where node.fault == .expiredCertificate: ClusterCheck.expiryRemedy
    case .active, .standby, .performanceStandby: nil
    case .sealed: "unseal it"
    case .uninitialized: "join it to the cluster"
    case .removed, .disasterRecoverySecondary: "remove it from the list of nodes"
    case .standbyWithoutActive: "check its connection to the other nodes' cluster port"
    case .critical: "see its failing check in Consul; a sealed node has one"
    case .untrusted: "check its scheme and port, its certificate's names, and --vault-cacert"
    case .unauthorized:
      "set VAULT_CLIENT_CERT and VAULT_CLIENT_KEY to a certificate that it accepts"
    case .rateLimited:
      "exempt sys/health and sys/leader with the command of \"Rate-limit quotas\" in prepare.md; a "
        + "plain write of rate_limit_exempt_paths resets the other settings"
    default: Self.reachRemedy
    }
  }
}
