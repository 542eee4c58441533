import Redirect
import Sys
import Telemetry

/// Publishes what discovery found, reports it to health, counts, and logs each change once.
///
/// It logs a change of the active node last, so that health and metrics already agree with the line
/// when an operator reads it.
final class Publisher {
  private let cell: ActiveNodeCell
  private let log: PacedLog
  private let metrics: DiscoveryMetrics
  private(set) var status: DiscoveryStatus
  /// The source's last error, or what was unusual about its last answer.
  private var sourceNote: String?
  private var refusals: [RedirectTarget: Rejection] = [:]
  private var lastSelection: Selection?
  private var lastCatalogue: Catalogue?
  private var lastForbidden: [String] = []
  private var hasSeenSeveral = false
  private var hasFoundNode = false
  /// A result has been published: a node, or that none is active.
  private(set) var hasPublished = false

  init(
    source: DiscoveryStatus.Source, cell: ActiveNodeCell, log: Log, metrics: DiscoveryMetrics
  ) {
    self.cell = cell
    self.log = PacedLog(log, time: cell.time)
    self.metrics = metrics
    status = DiscoveryStatus(source: source)
  }

  /// The node that clients are sent to; only this object changes it.
  private(set) var published: ActiveNode?

  /// The source has answered.
  ///
  /// - Parameters:
  ///   - note: what is unusual about the answer; nil for nothing.
  ///   - confirms: whether the answer says anything about the published node.
  func answered(at time: Moment, note: String?, confirms: Bool = true) {
    let old = status
    status.state = .current
    status.lastSuccess = time
    if confirms { status.lastKnown = time }
    say(note)
    if old.state == .silent || old.state == .expired {
      log.warning(
        .discoveryRecovered, isConsul ? "consul responds again" : "a vault node responds again")
    }
    if let note, note != old.lastError { log.warning(.discoveryWarning, "\(note)") }
  }

  /// The published state was confirmed at `time`, although the source may not answer.
  func heard(at time: Moment) {
    status.lastKnown = time
    cell.report(status)
  }

  /// The source has failed. What was known before stays in use.
  ///
  /// - Parameter line: what is wrong with the source's answer; nil if there is no answer.
  func fellSilent(_ reason: String, logging line: (Event, Log.Message)? = nil) {
    let isNew = status.state == .starting || status.state == .current
    if isNew { status.state = .silent }
    say(sanitized(reason))
    let (event, message) =
      line ?? (.discoveryFailed, isConsul ? "consul query failed" : "no vault node responds")
    if isNew {
      let kept = published?.target.origin ?? "no node"
      log.warning(event, message, metadata: ["reason": "\(reason)", "kept": "\(kept)"])
    } else {
      log.debug(event, message, metadata: ["reason": "\(reason)"])
    }
  }

  /// Gives up the published node after the stale limit.
  func expired() {
    status.state = .expired
    cell.report(status)
    // Without a node, clients were not redirected before either.
    if published != nil {
      log.error(
        .discoveryExpired,
        "no response for longer than --stale-limit; clients are no longer redirected",
        metadata: ["source": "\(status.source.rawValue)", "reason": "\(status.lastError ?? "")"])
    }
    publish(nil)
  }

  /// Updates the state of all nodes for health and metrics, and logs new refusals.
  func seen(_ selection: Selection, _ catalogue: Catalogue?, index: UInt64?) {
    status.index = index
    // Most answers repeat the previous one.
    guard selection != lastSelection || catalogue != lastCatalogue else { return say(sourceNote) }
    (lastSelection, lastCatalogue) = (selection, catalogue)
    status.nodes = NodeReport.list(selection, catalogue)
    let candidates = selection.candidates
    metrics.update { values in
      values.candidates = candidates.count
      values.probeStatus = selection.known.filter { $0.opinion != .notAsked }
        .map { ($0.node.target.origin, $0.state.status) }
    }
    forbidden(selection)
    refused(selection)
    several(catalogue)
    say(sourceNote)
  }

  private func several(_ catalogue: Catalogue?) {
    let claiming = (catalogue?.distinct ?? []).filter { $0.registration == .active }
    let isSeveral = claiming.count > 1
    if isSeveral, !hasSeenSeveral {
      let names = claiming.map(\.name).joined(separator: " ")
      log.warning(
        .multipleActiveNodes,
        "several nodes are active in consul; preferring the newest registration",
        metadata: ["nodes": "\(names)", "first": "\(claiming[0].name)"])
    }
    hasSeenSeveral = isSeveral
  }

  /// Logs the active nodes that clients must not be sent to, once for each new set of them.
  private func forbidden(_ selection: Selection) {
    let reasons = selection.forbidden
    defer { lastForbidden = reasons }
    guard !reasons.isEmpty, reasons != lastForbidden else { return }
    metrics.update { $0.refusedTargets += UInt64(reasons.count) }
    log.error(
      .targetRefused, "an active node is refused as target",
      metadata: ["reason": "\(reasons.joined(separator: "; "))"])
  }

  /// Counts each node that is refused for a new reason. Warns if the node's own answer was needed,
  /// and was missing or not usable.
  private func refused(_ selection: Selection) {
    var new: [RedirectTarget: Rejection] = [:]
    for known in selection.known {
      guard let refusal = selection.refusal(of: known) else { continue }
      new[known.node.target] = refusal
      guard refusals[known.node.target]?.reason != refusal.reason else { continue }
      metrics.update { $0.refusals[refusal.reason, default: 0] += 1 }
      let isClaiming = known.registration == .active
      switch refusal.reason {
      case .tls, .unexpected:
        warn(known, refusal)
      case .silent where isClaiming:
        warn(known, refusal)
      default: break
      }
    }
    refusals = new
  }

  private func warn(_ known: Selection.Known, _ refusal: Rejection) {
    log.warning(
      .nodeUnusable, "a vault node cannot be used",
      metadata: ["node": "\(known.node.name)", "reason": "\(refusal.text)"])
  }

  /// Sets health's `last_error`: the source's own error, or why no node can be used.
  private func say(_ note: String?) {
    sourceNote = note
    let refusal =
      published == nil
      ? refusals.values.filter { $0.reason != .denied && $0.reason != .registration }
        .map(\.text).min() : nil
    let isEmpty = published == nil && lastCatalogue?.nodes.isEmpty == true
    status.lastError =
      note ?? (isEmpty ? Self.noInstance : nil)
      ?? refusal.map { sanitized("no node can be used: \($0)") }
    cell.report(status)
  }

  func nodeChanged(_ name: String, from old: HealthState, to new: HealthState) {
    log.info(
      .nodeStateChanged, "vault node changed state",
      metadata: ["node": "\(name)", "from": "\(old.name)", "to": "\(new.text)"])
  }

  /// Logs the result of looking up a `--vault-addr`.
  func lookedUp(_ host: String, _ change: NameTable.Change) {
    if let failure = change.failure {
      log.warning(
        .dnsFailed, "cannot resolve a vault node's name; keeping its known addresses",
        metadata: ["name": "\(host)", "reason": "\(sanitized(failure))"])
    }
    if change.isBack {
      log.warning(
        .dnsRecovered, "a vault node's name resolves again", metadata: ["name": "\(host)"])
    }
    if let addresses = change.addresses {
      log.info(
        .dnsChanged, "a vault node's addresses changed",
        metadata: ["name": "\(host)", "addresses": "\(addresses.joined(separator: " "))"])
    }
  }

  /// A reload could not read the token file.
  func keptToken(_ reason: String) {
    log.warning(
      .consulTokenReloadFailed, "cannot reload consul's token; keeping the old one",
      metadata: ["reason": "\(reason)"])
  }

  func debug(_ event: Event, _ text: String) {
    log.debug(event, "\(text)")
  }

  /// Logs what there was no room for. Call it in each turn of the loop.
  func catchUp() { log.catchUp() }

  func publish(_ node: ActiveNode?) {
    let old = published
    published = node
    hasPublished = true
    // Why no node can be used is said only while none is.
    if node != old { say(sourceNote) }
    guard cell.publish(node) else { return }
    guard node != old else { return log.change(.noActiveNode, "no active vault node") }
    metrics.update { $0.changes += 1 }
    var metadata: Log.Metadata = [
      "from": "\(old?.target.origin ?? "none")", "to": "\(node?.target.origin ?? "none")",
      "node": "\(node?.name ?? "none")",
    ]
    if node == nil { metadata["reason"] = "\(states)" }
    let write = hasFoundNode ? log.change : log.firstNode
    write(.activeNodeChanged, "active vault node changed", metadata)
    hasFoundNode = true
  }

  /// Why no node is active: the state of each, or of the first few.
  private var states: String {
    if status.state == .expired { return status.lastError ?? "" }
    if status.nodes.isEmpty { return Self.noInstance }
    let shown = status.nodes.prefix(5).map { "\($0.name) is \($0.state.rawValue)" }
    let rest = status.nodes.count - shown.count
    return shown.joined(separator: ", ") + (rest > 0 ? ", and \(rest) more" : "")
  }

  /// Older agents do not say that they have hidden something.
  static let noInstance = "the service has no instance that this token may read"

  private var isConsul: Bool { status.source == .consul }
}

extension NodeReport {
  /// Nodes in Consul's order, then those that Consul does not list. A node that is asked itself is
  /// shown with its own state.
  fileprivate static func list(_ selection: Selection, _ catalogue: Catalogue?) -> [NodeReport] {
    let all = Dictionary(selection.known.map { ($0.node.target, $0) }) { first, _ in first }
    func report(_ name: String, _ target: RedirectTarget?, _ role: NodeState) -> NodeReport {
      let known = target.flatMap { all[$0] }
      let isAsked = known.map { $0.opinion != .notAsked } ?? false
      return NodeReport(
        name: name, address: target?.authority ?? "",
        state: isAsked ? known?.state.reported ?? role : role,
        reason: known.flatMap(selection.refusal)?.text)
    }
    let registered = (catalogue?.nodes ?? []).map { node in
      var row = report(node.name, node.target, node.role)
      if node.target == nil, case .barred(let refusal) = node.registration {
        row = NodeReport(name: node.name, address: "", state: node.role, reason: refusal.text)
      }
      return row
    }
    let targets = Set((catalogue?.nodes ?? []).compactMap(\.target))
    return registered
      + selection.known.filter { !targets.contains($0.node.target) }.map {
        report($0.node.name, $0.node.target, .unknown)
      }
  }
}
