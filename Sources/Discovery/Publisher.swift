import Redirect
import Sys
import Telemetry

/// Publishes the target and the status of discovery, and logs and counts each change once.
///
/// It logs a change of the target last, so that health and metrics already agree with the line when
/// an operator reads it.
final class Publisher {
  enum Failure {
    case noResponse, partial, stale
  }

  private let cell: ActiveNodeCell
  private let log: DiscoveryLog
  private let metrics: DiscoveryMetrics
  private(set) var status: DiscoveryStatus
  /// The last one that was published.
  private(set) var decision = Decision()
  /// When the target itself last reported being active; nil without probes.
  private var activeAt: MonotonicTime?
  /// The stale limit has ended the target, and no decision has followed yet.
  private(set) var hasExpired = false
  private(set) var views: [NodeView] = []
  /// The source's last error, or what was wrong with its last list.
  private var sourceError: String?
  private var rejections: [RedirectTarget: Rejection.Reason] = [:]
  private var hasFoundTarget = false
  /// What the last logged reason for having no target came from; nil while there is a target.
  private var loggedCause: [String]?

  init(_ status: DiscoveryStatus, cell: ActiveNodeCell, _ context: SourceContext) {
    self.status = status
    self.cell = cell
    log = context.log
    metrics = context.metrics
  }

  /// The current target.
  var published: ActiveNode? { decision.target?.node }

  // MARK: The source

  /// A registry has responded with `list`.
  func listed(_ list: MemberList, after old: MemberList?, isProbed: Bool, at now: Moment) {
    let listsTarget = published.map { node in
      list.members.contains { $0.target == node.target && $0.claim == .active }
    }
    switch list.completeness {
    case .partial where !list.hasActive:
      fail(list.warning ?? "the registry is being rebuilt", as: .partial)
    case .complete, .partial:
      // With probes, the target can be a node that the registry lists as a standby.
      succeed(at: now, list.warning, confirms: !isProbed || listsTarget ?? true)
    case .stale:
      fail(list.warning ?? "the response is stale", as: .stale)
      // That no node is active may be stale, too.
      if listsTarget ?? old.map({ $0.completeness == .stale }) ?? true { confirm(at: now) }
    }
  }

  /// - Parameter confirms: whether the response says anything about the target.
  func succeed(at time: Moment, _ warning: String?, confirms: Bool) {
    let oldState = exchange(&status.state, with: .current)
    status.lastSuccess = time
    if confirms { status.lastKnown = time }
    warn(warning)
    report()
    if oldState == .silent || oldState == .expired {
      log.warning(.discoveryRecovered, "\(status.source.peer) responds again")
    }
  }

  /// Sets what is wrong with the list of a source that responds.
  func warn(_ warning: String?) {
    guard status.state == .current, exchange(&sourceError, with: warning) != warning, let warning
    else { return }
    log.warning(.discoveryWarning, "\(warning)")
  }

  /// The published state was confirmed at `time`, although the source may be failing.
  private func confirm(at time: Moment) {
    status.lastKnown = time
    cell.report(status)
  }

  /// The last process's target is used, and ages from its confirmation.
  func restore(confirmed time: Moment) { (status.lastSuccess, status.lastKnown) = (time, time) }

  /// What was known before stays in use.
  func fail(_ reason: String, as failure: Failure = .noResponse) {
    let isNew = status.state == .starting || status.state == .current
    if isNew { status.state = .silent }
    sourceError = reason
    report()
    let (event, message): (Event, Log.Message) =
      switch failure {
      case .noResponse:
        (
          .discoveryFailed,
          status.source == .consul ? "consul query failed" : "no vault node responds"
        )
      case .partial: (.consulResponsePartial, "consul's response is incomplete")
      case .stale: (.consulResponseStale, "consul's responses are stale")
      }
    if isNew {
      let kept = published?.target.origin ?? "no node"
      log.warning(event, message, metadata: ["reason": "\(reason)", "kept": "\(kept)"])
    } else {
      log.debug(event, message, metadata: ["reason": "\(reason)"])
    }
  }

  /// Gives up the target after the stale limit.
  func expire() {
    status.state = .expired
    cell.report(status)
    if published != nil {
      log.error(
        .discoveryExpired,
        "no response for longer than --stale-limit; clients are no longer redirected",
        metadata: ["source": "\(status.source.rawValue)", "reason": "\(status.lastError ?? "")"])
    }
    hasExpired = true
  }

  // MARK: The nodes

  func probed(_ old: ProbedNode, _ new: HealthState, now: MonotonicTime) {
    // The text of a failure may have another number in it each time.
    let (from, to) = (old.result.state.reported, new.reported)
    // A quota refills all the time, so only its first rejection is news.
    guard from != to, now >= old.throttledUntil || (from != .rateLimited && to != .rateLimited)
    else { return }
    let node: Log.Metadata = [
      "node": "\(old.member.node.name)", "address": "\(old.member.target.authority)",
    ]
    log.info(
      .nodeStateChanged, "vault node changed state",
      metadata: node.merging(["from": "\(from.rawValue)", "to": "\(new.text)"]) { $1 })
    guard new.isProbeRejected, old.member.target == published?.target else { return }
    log.warning(
      .discoveryWarning, "the active node rejects probes; keeping it for --stale-limit",
      metadata: node.merging(["reason": "\(new.text)"]) { $1 })
  }

  // MARK: Decisions

  /// Compares a decision with the last one, and publishes, logs and counts the difference.
  ///
  /// - Parameter activeAt: when its target last reported being active.
  func publish(_ new: Decision, activeAt newActiveAt: MonotonicTime?, now: Moment) {
    let old = exchange(&decision, with: new)
    let lastActive = exchange(&activeAt, with: newActiveAt) ?? status.lastKnown?.monotonic
    if newActiveAt == now.monotonic { status.lastKnown = now }
    hasExpired = false
    showClusters(after: old)
    // Most results repeat the previous one.
    if new.selection != old.selection || new.list != old.list { showNodes(after: old) }
    let (route, routeError) = (new.routing?.route(to: published?.target), new.routing?.error)
    let oldRouteError = exchange(&status.routeError, with: routeError)
    report()
    if let routeError, routeError != oldRouteError {
      log.error(
        .passthroughUnroutable, "the passthrough port has no address for the active node",
        metadata: ["reason": "\(routeError)"])
    }
    guard new.isConclusive || published != nil || old.target != nil else { return }
    cell.publish(published, route: route, lastActive: lastActive)
    if cell.setSuspect(new.isSuspect), new.isSuspect {
      metrics.update { $0.suspicions += 1 }
      log.debug(
        .activeNodeSuspect, "a probe of the active node is overdue; holding new clients",
        metadata: ["node": "\(published?.name ?? "")"])
    }
    logTarget(after: old.target?.node)
  }

  private func showClusters(after old: Decision) {
    metrics.update { $0.clusters = decision.clusters.count }
    status.warnings = decision.warnings
    let name = published?.name ?? "none"
    if let replaced = decision.replacedCluster {
      log.warning(
        .clusterChanged, "no node of the previous cluster is serving; following another cluster",
        metadata: ["from": "\(replaced)", "to": "\(decision.cluster ?? "")", "node": "\(name)"])
    }
    for warning in decision.warnings where !old.warnings.contains(warning) {
      let (event, metadata): (Event, Log.Metadata) =
        switch warning {
        case .otherClusters(let ids): (.multipleClusters, ["clusters": "\(abridged(ids))"])
        case .otherActiveNodes(let names):
          (
            .multipleActiveNodes,
            ["nodes": "\(([name] + names).joined(separator: " "))", "first": "\(name)"]
          )
        case .lastKnownNode: (.lastKnownNode, ["node": "\(name)"])
        case .unresolvedTarget(let host): (.targetUnresolved, ["name": "\(host)"])
        }
      log.warning(event, "\(warning.text); \(warning.remedy)", metadata: metadata)
    }
  }

  /// Updates the nodes in health and metrics, and logs what is newly wrong with them.
  private func showNodes(after old: Decision) {
    let (selection, list) = (decision.selection, decision.list)
    views = NodeView.all(selection, list)
    (status.nodes, status.index) = (views.map(\.report), list?.index ?? status.index)
    metrics.update { values in
      values.candidates = selection.candidates.count + decision.disowned.count
      values.probeStatus = selection.nodes.filter { $0.health != .probesOff }
        .map { ($0.node.target.origin, $0.state?.status ?? 0) }
    }
    let forbidden = selection.forbidden
    if !forbidden.isEmpty, forbidden != old.selection.forbidden {
      metrics.update { $0.refusedTargets += UInt64(forbidden.count) }
      log.error(
        .targetRefused, "an active node is refused as target",
        metadata: ["reason": "\(abridged(forbidden))"])
    }
    countRejections()
    // Without probes, that is among the decision's warnings.
    let active = Self.registeredAsActive(list)
    if status.isVerified, active.count > 1, Self.registeredAsActive(old.list).count <= 1 {
      log.warning(
        .multipleActiveNodes, "several nodes are registered as active in consul",
        metadata: ["nodes": "\(active.joined(separator: " "))", "first": "\(active[0])"])
    }
  }

  private static func registeredAsActive(_ list: MemberList?) -> [String] {
    guard let list, !list.entries.isEmpty else { return [] }
    return list.members.filter { $0.claim == .active }.map(\.node.name)
  }

  /// Counts each node that is rejected for a new reason, and warns if its probes fail.
  private func countRejections() {
    let old = exchange(&rejections, with: [:])
    for view in views {
      guard let node = view.node, let rejection = view.rejection else { continue }
      let reason = rejection.reason
      rejections[node.node.target] = reason
      guard old[node.node.target] != reason else { continue }
      metrics.update { $0.rejections[reason, default: 0] += 1 }
      if reason == .tls || reason == .unexpected
        || (reason == .unreachable && node.claim == .active)
      {
        log.warning(
          .nodeUnusable, "a vault node cannot be used",
          metadata: ["node": "\(node.node.name)", "reason": "\(rejection.text)"])
      }
    }
  }

  private func logTarget(after old: ActiveNode?) {
    let node = published
    // Without the texts of failures, which may differ each time.
    let cause =
      node != nil
      ? nil
      : [decision.list?.hint ?? ""]
        + Set(views.map { "\($0.state) \($0.rejection?.reason.rawValue ?? "")" }).sorted()
    let isNewCause = exchange(&loggedCause, with: cause) != cause
    guard node != old else {
      guard isNewCause else { return }
      return log.change(.noActiveNode, "no active vault node", metadata: ["reason": "\(reason)"])
    }
    metrics.update { $0.changes += 1 }
    var metadata: Log.Metadata = [
      "from": "\(old?.target.origin ?? "none")", "to": "\(node?.target.origin ?? "none")",
      "node": "\(node?.name ?? "none")",
    ]
    if node == nil { metadata["reason"] = "\(reason)" }
    let write = exchange(&hasFoundTarget, with: true) ? log.change : log.firstTarget
    write(.activeNodeChanged, "active vault node changed", metadata)
  }

  var route: Route? { cell.routes.route }

  /// Why there is no target.
  var reason: String {
    if status.state != .current, let sourceError { return sourceError }
    let causes = [
      sourceError ?? decision.list?.hint, views.isEmpty ? nil : NodeView.summary(views),
    ]
    let text = causes.compactMap(\.self).joined(separator: "; ")
    return text.isEmpty ? "no response from \(status.source.peer)" : text
  }

  /// Sets health's `last_error`: the source's own error, or what keeps a node from being used.
  private func report() {
    status.lastError = (sourceError ?? nodeError).map { sanitized($0) }
    cell.report(status)
  }

  private var nodeError: String? {
    if let published {
      let state = views.first { $0.node?.node == published }?.node?.state
      return state.flatMap { $0.isProbeRejected ? "\(published.name) is \($0.text)" : nil }
    }
    let rejections = views.compactMap { $0.node == nil ? nil : $0.rejection }
    return decision.list?.hint
      ?? rejections.filter { !$0.reason.isRoutine }.map { "no node can be used: \($0.text)" }.min()
  }
}

extension DiscoveryStatus.Source {
  fileprivate var peer: String { self == .consul ? "consul" : "vault" }
}
