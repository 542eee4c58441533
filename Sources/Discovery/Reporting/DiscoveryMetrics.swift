import Redirect
import Synchronization
import Sys
import Telemetry

/// The counters of discovery. The discovery thread writes them, and any thread that renders metrics
/// reads them.
final class DiscoveryMetrics: Sendable {
  struct Values {
    /// Request counts, by the labels `source` and `result`.
    var requests: [DiscoveryStatus.Source: [String: UInt64]] = [:]
    /// How long completed requests took, by source.
    var durations: [DiscoveryStatus.Source: DurationHistogram] = [:]
    /// DNS lookup counts, keyed by whether the lookup succeeded.
    var lookups: [Bool: UInt64] = [:]
    var changes: UInt64 = 0
    var suspicions: UInt64 = 0
    var candidates = 0
    var clusters = 0
    var refusedTargets: UInt64 = 0
    var rejections: [Rejection.Reason: UInt64] = [:]
    var knowsLeader: Bool?
    var lastContact: Duration?
    /// The last status of each probed node; 0 for no response.
    var probeStatus: [(node: String, status: Int)] = []
    var certificates: [(node: String, certificate: NodeCertificate)] = []
  }

  /// The most certificates that are exported for each role (leaf or CA), to limit the size of a
  /// scrape. Those that expire first are chosen.
  private static let certificatesMax = 32

  private let values = Mutex(Values())

  func update(_ body: (inout Values) -> Void) {
    values.withLock { body(&$0) }
  }

  func count(
    _ result: OutboundResult, of source: DiscoveryStatus.Source,
    took duration: Duration
  ) {
    let name =
      switch result {
      case .success(let response): response.status == 200 || source == .probe ? "ok" : "status"
      case .failure(let failure): failure.kind.rawValue
      }
    update { values in
      values.requests[source, default: [:]][name, default: 0] += 1
      if case .success = result {
        if values.durations[source] == nil { values.durations[source] = DurationHistogram() }
        values.durations[source]?.add(duration)
      }
    }
  }

  func count(_ result: DNSResult) {
    let isSuccess = if case .success = result { true } else { false }
    update { $0.lookups[isSuccess, default: 0] += 1 }
  }

  func families(_ snapshot: ActiveNodeSnapshot, at now: Moment) -> [MetricFamily] {
    let values = values.withLock { $0 }
    return nodeFamilies(snapshot, values) + certificateFamilies(values)
      + sourceFamilies(snapshot.status, values, now)
  }

  private func nodeFamilies(_ snapshot: ActiveNodeSnapshot, _ values: Values) -> [MetricFamily] {
    let info = snapshot.node.map { node in
      MetricSample(1, [("target", node.target.origin), ("node", node.name)])
    }
    let nodes = snapshot.status.nodes
    return [
      MetricFamily(
        "active_node_info", .gauge, help: "The current redirect target; always 1.",
        info.map { [$0] } ?? []),
      MetricFamily(
        "active_node_known", .gauge, help: "1 while an active node is known.",
        [MetricSample(snapshot.node == nil ? 0 : 1)]),
      MetricFamily(
        "active_node_changes_total", .counter, help: "Changes of the active node.",
        [MetricSample(Double(values.changes))]),
      MetricFamily(
        "active_node_suspicions_total", .counter,
        help: "Times that clients were held because a probe of the active node was overdue.",
        [MetricSample(Double(values.suspicions))]),
      MetricFamily(
        "active_node_last_change_timestamp_seconds", .gauge,
        help: "Unix time of the last change of the active node.",
        snapshot.since.map { [MetricSample(Double($0.epochSeconds))] } ?? []),
      MetricFamily(
        "active_candidates", .gauge,
        help: "Nodes eligible as the target; more than 1 if several claim to be active.",
        [MetricSample(Double(values.candidates))]),
      MetricFamily(
        "clusters", .gauge, help: "Clusters among the probed nodes; more than 1 is a mistake.",
        [MetricSample(Double(values.clusters))]),
      MetricFamily(
        "vault_nodes", .gauge, help: "Nodes by their last known state.", countsByState(nodes)),
      MetricFamily(
        "excluded_nodes", .gauge,
        help: "Those of vault_nodes that would get no client as the leader.",
        countsByState(nodes.filter { $0.exclusion != nil })),
      MetricFamily(
        "probe_status_code", .gauge, help: "Last sys/health status; 0 for no response.",
        values.probeStatus.map { MetricSample(Double($0.status), [("node", $0.node)]) }),
      MetricFamily(
        "discovery_refused_targets_total", .counter,
        help: "Active nodes rejected as targets: outside --allow-target, or this redirector.",
        [MetricSample(Double(values.refusedTargets))]),
      MetricFamily(
        "discovery_refusals_total", .counter,
        help: "Node rejections, counted when a node's rejection reason changes.",
        Rejection.Reason.allCases.map {
          MetricSample(Double(values.rejections[$0] ?? 0), [("reason", $0.rawValue)])
        }),
    ]
  }

  private func countsByState(_ nodes: [NodeReport]) -> [MetricSample] {
    let groups = Dictionary(grouping: nodes, by: \.state.rawValue)
    return groups.sorted { $0.key < $1.key }.map { state, nodes in
      MetricSample(Double(nodes.count), [("state", state)])
    }
  }

  /// The metrics of the nodes' certificates. They are not exported as `tls_certificate_*`, because
  /// the alert on those metrics fires with up to a third of the lifetime left, long before a node's
  /// renewal is due.
  private func certificateFamilies(_ values: Values) -> [MetricFamily] {
    let sorted = values.certificates.sorted { $0.certificate.notAfter < $1.certificate.notAfter }
    let selected = NodeCertificate.Role.allCases.flatMap { role in
      sorted.filter { $0.certificate.role == role }.prefix(Self.certificatesMax)
    }
    func samples(_ value: (NodeCertificate) -> Int64) -> [MetricSample] {
      selected.map { node, certificate in
        MetricSample(
          Double(value(certificate)),
          [("node", node), ("role", certificate.role.rawValue), ("cn", certificate.commonName)])
      }
    }
    return [
      MetricFamily(
        "node_certificate_not_after_timestamp_seconds", .gauge,
        help: "Expiry time of a node's leaf, and of its CA that expires first.", samples(\.notAfter)
      ),
      MetricFamily(
        "node_certificate_lifetime_seconds", .gauge,
        help: "Validity period of a node's leaf, and of its CA that expires first.",
        samples(\.lifetimeSeconds)),
    ]
  }

  private func sourceFamilies(
    _ status: DiscoveryStatus, _ values: Values, _ now: Moment
  ) -> [MetricFamily] {
    let requests = values.requests.sorted { $0.key.rawValue < $1.key.rawValue }
    let isStale = status.state == .silent || status.state == .expired
    var families = [
      MetricFamily(
        "discovery_requests_total", .counter, help: "Requests to Consul and Vault nodes by result.",
        requests.flatMap { source, results in
          results.sorted { $0.key < $1.key }.map {
            MetricSample(Double($0.value), [("source", source.rawValue), ("result", $0.key)])
          }
        }),
      MetricFamily(
        "discovery_request_duration_seconds", .histogram,
        help: "Duration of completed requests, including the wait of Consul's blocking queries.",
        values.durations.sorted { $0.key.rawValue < $1.key.rawValue }.flatMap {
          DurationHistogram.samples([$0.value], [("source", $0.key.rawValue)])
        }),
      MetricFamily(
        "discovery_lookups_total", .counter,
        help: "DNS lookups by result.",
        [true, false].map { isSuccess in
          MetricSample(
            Double(values.lookups[isSuccess] ?? 0), [("result", isSuccess ? "ok" : "error")])
        }),
      MetricFamily(
        "discovery_last_success_timestamp_seconds", .gauge,
        help: "Unix time of the last response from Consul or a Vault node.",
        status.lastSuccess.map { [MetricSample(Double($0.epochSeconds))] } ?? []),
      MetricFamily(
        "discovery_confirmation_age_seconds", .gauge,
        help: "Time since Consul or the active node last confirmed which node is active.",
        status.lastKnown.map {
          [MetricSample(max(0, (now.monotonic - $0.monotonic).decimalSeconds))]
        } ?? []),
      MetricFamily(
        "discovery_stale", .gauge,
        help: "1 while discovery is stuck or gets no valid response.",
        [MetricSample(isStale ? 1 : 0)]),
    ]
    families.append(
      MetricFamily(
        "discovery_last_known_node", .gauge,
        help: "1 while no seed or past leader responds that could name the leader's successor.",
        [MetricSample(status.warnings.contains(.lastKnownNode) ? 1 : 0)]))
    guard status.source == .consul else { return families }
    families += [
      MetricFamily(
        "active_node_deregistered", .gauge,
        help: "1 while the active node responds to probes, but Consul no longer lists it.",
        [MetricSample(status.warnings.contains(.activeNodeDeregistered) ? 1 : 0)]),
      MetricFamily(
        "discovery_index", .gauge, help: "X-Consul-Index of the last response.",
        status.index.map { [MetricSample(Double($0))] } ?? []),
      MetricFamily(
        "consul_known_leader", .gauge,
        help: "1 while the responding Consul server has a leader.",
        values.knowsLeader.map { [MetricSample($0 ? 1 : 0)] } ?? []),
      MetricFamily(
        "consul_last_contact_seconds", .gauge,
        help: "Time since the responding Consul server last had contact with its leader.",
        values.lastContact.map { [MetricSample($0.decimalSeconds)] } ?? []),
    ]
    return families
  }
}
