import Redirect
import Sys

// The nodes that are asked themselves: where they are, and what they answer.
extension DiscoveryMachine {
  /// The names to look up now, each once. The caller passes each answer to `take`.
  func lookupsDue(now: Moment) -> [DNSQuery] {
    let nodes = names?.due(now: now.monotonic) ?? []
    let hosts = targetHosts.due(now: now.monotonic)
    let new = (nodes + hosts.filter { !nodes.contains($0) }).filter { !lookupsOut.contains($0) }
    lookupsOut.formUnion(new)
    return new
  }

  /// The age up to which a connection to a node is used again. A new connection verifies the
  /// certificate again. While no active node is known, it is also what finds the new one behind a
  /// virtual address or a Kubernetes service, because an old connection stays with the old node.
  private var connectionAgeMax: Duration { publisher.published == nil ? .seconds(1) : .seconds(60) }

  func request(_ question: Probe, _ settings: ProbeSettings) -> OutboundRequest {
    let endpoint = question.endpoint
    let path = if case .health = question { "/v1/sys/health" } else { "/v1/sys/leader" }
    return OutboundRequest(
      usesTLS: endpoint.target.scheme == .https, host: endpoint.target.host,
      port: endpoint.target.port, addresses: endpoint.addresses, path: path,
      fields: [
        ("User-Agent", "vault-redirector/\(configuration.version)"),
        // The node must answer for itself. With `consistency_missing_header_forward`, a standby of
        // OpenBao 2.7 forwards requests without this field, and so says that it is active.
        ("X-Vault-Inconsistent", "fail"),
        // An agent with `require_request_header` refuses requests without it.
        ("X-Vault-Request", "true"),
      ],
      timeout: settings.timeout, connectTimeout: settings.timeout,
      bodyBytesMax: HealthState.bodyBytesMax, security: settings.security,
      connectionAgeMax: connectionAgeMax, watchesConnection: path == "/v1/sys/health")
  }

  /// Takes the answers to lookups. It decides once for all of them, because each decision looks at
  /// the whole catalogue.
  func take(_ answers: [Resolver.Finished], now: Moment) {
    guard !answers.isEmpty else { return }
    for (question, answer) in answers {
      lookupsOut.remove(question)
      metrics.count(answer)
      if case .success(let list) = answer {
        configuration.targets.found[question.host] = list.map(\.address)
      }
      targetHosts.take(question, now: now.monotonic)
      if let change = names?.take(answer, to: question, now: now.monotonic, random: random()) {
        publisher.lookedUp(question.host, change)
      }
    }
    listNodes()
    noteSilence()
    decide(now: now)
  }

  /// Has the target names looked up that could be this redirector's own.
  func noteHosts() {
    let targets =
      (catalogue?.distinct ?? []).compactMap(\.target) + (nodes?.nodes ?? []).map(\.node.target)
    let hosts = targets.filter(configuration.targets.wantsAddresses).map(\.host)
    targetHosts.replace(Set(hosts))
    let known = Set(hosts).union(names?.hosts ?? [])
    configuration.targets.found = configuration.targets.found.filter { known.contains($0.key) }
  }

  /// Updates the list of nodes to ask. It always has the published node, even if that is no longer
  /// registered, but none of Consul's nodes that clients must not be sent to.
  func listNodes() {
    defer { noteHosts() }
    guard let old = nodes else { return }
    // The published node is asked in any case, and may answer again.
    for node in old.nodes where node.node.target != publisher.published?.target {
      switch node.word.state {
      case .refusing, .unreachable, .unasked, .untrusted, .unexpected:
        names?.forget(node.place.endpoint)
      default: break
      }
    }
    var places = names?.places ?? listed
    var incumbent: (old: NodePlace, new: NodePlace)?
    if let published = publisher.published {
      let place = old.place(at: published.target) ?? NodePlace(published)
      let index =
        places.firstIndex { $0.node.target == published.target }
        ?? places.firstIndex { $0.isSame(as: place) }
      var current = index.map { places.remove(at: $0) } ?? names?.renewed(place) ?? place
      current.hasLeft = index == nil && names != nil
      // First in the list, since only the first `Prober.nodesMax` are asked.
      places.insert(current, at: 0)
      incumbent = (place, current)
    }
    nodes?.replace(
      places.compactMap { place in
        guard let reason = configuration.targets.refusal(of: place.node.target) else {
          return place
        }
        var barred = place
        barred.refusal = place.refusal ?? Rejection(.forbidden, reason)
        return consul == nil ? barred : nil
      })
    guard let incumbent else { return }
    if !incumbent.new.isSame(as: incumbent.old) {
      // The name leads to another address now, and the node there has not answered yet.
      publisher.publish(nil)
    } else if incumbent.new.node != incumbent.old.node {
      // The same node, but clients reach it by another name now, or must not be sent to it.
      let place = nodes?.place(at: incumbent.new.node.target)
      publisher.publish(place?.refusal == nil ? place?.node : nil)
    }
  }

  func takeHealth(
    _ result: Result<OutboundResponse, OutboundFailure>, at endpoint: NodeEndpoint,
    asked: MonotonicTime, now: Moment
  ) {
    let state: HealthState =
      switch result {
      case .success(let answer): readHealth(answer)
      case .failure(let failure): HealthState(failure)
      }
    guard let old = nodes?.node(at: endpoint) else { return }
    // Only the names are compared: the text of a failure may have another number in it each time.
    let isChanged = old.word.state.name != state.name
    if isChanged { publisher.nodeChanged(old.node.name, from: old.word.state, to: state) }
    nodes?.take(health: state, at: endpoint, asked: asked, now: now.monotonic, random: random())
    if !state.isAnswer || publisher.published == nil {
      names?.lookUpSoon(endpoint, now: now.monotonic)
    }
    // If name servers have left out its address already, the node is now forgotten.
    if !state.isAnswer, isChanged, names != nil { listNodes() }
    guard consul == nil, nodes?.isHeard == true else { return noteSilence() }
    // An answer of another node does not confirm the one that clients are sent to.
    let confirms = publisher.published == nil
    guard state.isAnswer else { return }
    // The known addresses still work here, but clients look the name up themselves.
    let note = names?.failure.map { sanitized("clients may not be able to look up \($0)") }
    publisher.answered(at: now, note: note, confirms: confirms)
  }

  /// Reads an answer to `/v1/sys/health`. It remembers the last result, because the active node is
  /// asked ten times a second and mostly repeats its answer.
  func readHealth(_ answer: OutboundResponse) -> HealthState {
    if let lastHealth, lastHealth.answer.status == answer.status,
      lastHealth.answer.body == answer.body
    {
      return lastHealth.state
    }
    let state = HealthState(answer)
    lastHealth = (answer, state)
    return state
  }

  /// Reports silence when all nodes have been asked and none has answered.
  private func noteSilence() {
    guard let names, names.isComplete, let nodes, nodes.isComplete, !nodes.isHeard else { return }
    publisher.fellSilent(nodes.silence)
  }
}
