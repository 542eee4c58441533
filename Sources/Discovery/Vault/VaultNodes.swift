import Redirect
import Sys

/// The nodes that are asked themselves: their last answers, and when to ask them again.
///
/// Pure logic: the caller passes in times and sends the questions. `Selection` decides which node
/// is active.
struct Prober {
  struct Node {
    fileprivate(set) var place: NodePlace
    var word = ProbeResult.unheard
    /// When the question was asked that the node answered last.
    fileprivate(set) var answeredAt = MonotonicTime.zero
    /// When the node last began to be silent.
    fileprivate(set) var silentSince = MonotonicTime.zero
    fileprivate var asking = Asking.due(.zero)
    /// The node is not asked before these times, even if another node's answer calls for it.
    fileprivate var rest = (health: MonotonicTime.zero, activeTime: MonotonicTime.zero)

    var node: ActiveNode { place.node }

    fileprivate init(_ place: NodePlace) {
      self.place = place
      if case .missing(let state) = place.endpoint {
        asking = .never
        if state != .unknown { word = ProbeResult(state, after: .unheard) }
      }
    }

    /// Keeps what the node at this endpoint has answered, even if its target has changed.
    fileprivate init(_ place: NodePlace, heard old: Node) {
      self = old
      self.place = place
      guard place.endpoint != old.place.endpoint else { return }
      // Answers from the old endpoint are not used, so ask the new one.
      asking = .due(.zero)
      word.activeTime?.repeatQuestion()
    }

    /// When to ask for its health; nil while that question is open.
    fileprivate var dueAt: MonotonicTime? {
      if case .due(let time) = asking { max(time, rest.health) } else { nil }
    }

    /// When to ask for its active time (`ProbeResult.ActiveTime`); nil if that is not needed.
    fileprivate var activeTimeDueAt: MonotonicTime? {
      word.activeTime?.question == .due ? rest.activeTime : nil
    }

    /// When its answer is late; nil unless it is active and being asked.
    fileprivate var lateAt: MonotonicTime? {
      guard case .out(let time) = asking, word.isActive else { return nil }
      return time + Prober.lateAfter
    }
  }

  /// A node has one open health question at most.
  fileprivate enum Asking: Equatable {
    /// When the next question is due.
    case due(MonotonicTime)
    /// When the open question was asked.
    case out(MonotonicTime)
    /// The node has no address to ask.
    case never
  }

  /// Further nodes, in the catalogue or behind names, are not asked. A cluster usually has five,
  /// but a hostile catalogue may have any number.
  static let nodesMax = 64
  /// The pause between two probes of the active node.
  static let activeInterval = Duration.milliseconds(100)
  /// While no node is known to be active: the first pause, how long it is used, and the pause after
  /// that.
  static let searchInterval = Duration.milliseconds(50)
  static let searchTime = Duration.seconds(20)
  static let longSearchInterval = Duration.milliseconds(250)
  /// With many nodes the pause is longer, so that all of them together get at most one probe in
  /// this time.
  static let shortestInterval = Duration.milliseconds(5)
  /// The pause between two questions for a node's active time, while several report themselves as
  /// active.
  static let datingInterval = Duration.milliseconds(500)
  /// An active node's answer is late after this time.
  static let lateAfter = Duration.milliseconds(250)

  /// The pause between two probes of a standby while a node is active.
  let interval: Duration
  private(set) var nodes: [Node]
  /// The most nodes that are asked.
  private let limit: Int
  /// When the search for an active node began, or started again after a node's answer changed. Nil
  /// while a node is active.
  private var searchingSince: MonotonicTime? = .zero

  /// - Parameter named: the number of nodes that `--vault-addr` names, which are asked in addition
  ///   to `nodesMax`.
  init(interval: Duration, named: Int = 0) {
    self.interval = interval
    limit = Self.nodesMax + named
    nodes = []
  }

  /// Sets the nodes to ask: the first `limit` of `list`. Nodes that stay at the same place keep
  /// what is known of them.
  mutating func replace(_ list: [NodePlace]) {
    nodes = list.prefix(limit).map { place in
      guard let old = nodes.first(where: { $0.place.isSame(as: place) }) else { return Node(place) }
      return Node(place, heard: old)
    }
  }

  /// Makes all health questions due now.
  mutating func hurry(now: MonotonicTime) {
    for index in nodes.indices {
      if case .due(let time) = nodes[index].asking { nodes[index].asking = .due(min(time, now)) }
    }
  }

  /// Forgets all open questions, and makes the questions of all nodes due now.
  mutating func askAgain(now: MonotonicTime) {
    for index in nodes.indices {
      if nodes[index].asking != .never { nodes[index].asking = .due(now) }
      nodes[index].word.activeTime?.repeatQuestion()
    }
    search(now: now)
  }

  /// The last answer of the node with this target; nil if it is not asked.
  func word(of target: RedirectTarget) -> ProbeResult? {
    place(of: target).map { nodes[$0].word }
  }

  private func place(of target: RedirectTarget) -> Int? {
    nodes.firstIndex { $0.node.target == target }
  }

  private func place(of endpoint: NodeEndpoint) -> Int? {
    nodes.firstIndex { $0.place.endpoint == .known(endpoint) }
  }

  /// Where the node with this target is asked; nil if it is not asked.
  func place(at target: RedirectTarget) -> NodePlace? {
    place(of: target).map { nodes[$0].place }
  }

  /// The node that is asked there; nil if there is none any more.
  func node(at endpoint: NodeEndpoint) -> Node? {
    place(of: endpoint).map { nodes[$0] }
  }

  /// When the next question is due, or an answer is late.
  var nextAt: MonotonicTime? {
    nodes.lazy.flatMap { [$0.dueAt, $0.activeTimeDueAt, $0.lateAt] }.compactMap(\.self).min()
  }

  /// The questions that are due. The caller passes the answer to each to `take`.
  mutating func due(now: MonotonicTime) -> [Probe] {
    doubt(now: now)
    // The active node may also have left the list.
    if searchingSince == nil, !hasActive { search(now: now) }
    var questions: [Probe] = []
    // Without this pause, two nodes that change their answers each time would be asked as fast as
    // they answer.
    let rest = now + min(shortestPause, Self.activeInterval) / 2
    for index in nodes.indices {
      guard case .known(let endpoint) = nodes[index].place.endpoint else { continue }
      if let time = nodes[index].dueAt, time <= now {
        nodes[index].asking = .out(now)
        nodes[index].rest.health = rest
        questions.append(.health(endpoint))
      }
      if let time = nodes[index].activeTimeDueAt, time <= now {
        nodes[index].rest.activeTime = rest
        nodes[index].word.activeTime?.question = .out
        questions.append(.activeTime(endpoint))
      }
    }
    return questions
  }

  /// An active node whose answer is late stays published, but yields to any node that reports
  /// itself as active. So all others are asked now.
  private mutating func doubt(now: MonotonicTime) {
    for index in nodes.indices {
      guard case .active(let time) = nodes[index].word, let late = nodes[index].lateAt, late <= now
      else { continue }
      nodes[index].word = .overdue(time)
      search(now: now)
    }
  }

  /// Believes no node to be active until it says so again: nothing was heard for too long.
  mutating func doubtAll() {
    for index in nodes.indices {
      if case .active(let time) = nodes[index].word { nodes[index].word = .overdue(time) }
    }
  }

  /// Has all nodes asked now, and then often for a while unless one is known to be active.
  private mutating func search(now: MonotonicTime) {
    searchingSince = hasActive ? nil : now
    hurry(now: now)
  }

  /// Takes the answer to `.health`.
  ///
  /// - Parameters:
  ///   - asked: when the question was asked.
  ///   - random: a number in 0..<1, for the jitter.
  mutating func take(
    health state: HealthState, at endpoint: NodeEndpoint, asked: MonotonicTime, now: MonotonicTime,
    random: Double
  ) {
    // A node may have left the list while it was asked.
    guard let index = place(of: endpoint) else { return }
    let old = nodes[index].word
    if state.isAnswer { nodes[index].answeredAt = asked }
    if old.silences == 0 { nodes[index].silentSince = now }
    // A further silence counts only if another node has answered since the first one: the fault
    // could be on our side.
    let counts = old.silences == 0 || !answers(since: nodes[index].silentSince).isEmpty
    nodes[index].word = ProbeResult(state, after: old, counts: counts)
    // When one node's state changes, others have often changed too.
    if old != .unheard, old.state.name != state.name {
      search(now: now)
    } else if hasActive {
      searchingSince = nil
    }
    // A quarter more or less, so that neither several redirectors nor all probes of one ask at the
    // same time.
    nodes[index].asking = .due(now + pause(index, now: now) * (0.75 + 0.5 * random))
    guard state == .active else { return }
    if !old.isActive { settleSplit(arrival: index, now: now) } else { dateAgain(index, now: now) }
  }

  private func pause(_ index: Int, now: MonotonicTime) -> Duration {
    guard let searchingSince else {
      return nodes[index].word.isActive ? min(interval, Self.activeInterval) : interval
    }
    let isLong = now - searchingSince >= Self.searchTime
    return max(min(interval, isLong ? Self.longSearchInterval : .zero), shortestPause)
  }

  /// The pause while no node is known to be active. A probe out of turn comes after half of it at
  /// the earliest.
  private var shortestPause: Duration {
    max(min(interval, Self.searchInterval), Self.shortestInterval * nodes.count)
  }

  /// Takes the answer to `.activeTime`; nil if it has no time.
  mutating func take(activeTime: String?, at endpoint: NodeEndpoint) {
    guard let index = place(of: endpoint) else { return }
    nodes[index].word.activeTime = .init(isTold: true, since: activeTime.map { UTCTime($0) })
  }

  /// Whether every node has answered or failed once.
  var isComplete: Bool {
    nodes.allSatisfy { $0.word != .unheard && $0.word.activeTime?.isAwaited != true }
  }

  private var hasActive: Bool {
    // If clients must not be sent to the active node, keep looking for another one.
    nodes.contains { $0.word.isActive && $0.place.refusal == nil }
  }

  /// Called when several nodes report themselves as active. The older answers may be out of date,
  /// so those nodes are asked again, and all of them for their active times.
  private mutating func settleSplit(arrival: Int, now: MonotonicTime) {
    let actives = nodes.indices.filter { nodes[$0].word.isActive }
    guard actives.count > 1 else { return }
    for index in actives {
      nodes[index].word.activeTime?.question = .due
      if index != arrival, case .due = nodes[index].asking { nodes[index].asking = .due(now) }
    }
  }

  /// While several nodes report themselves as active, asks this one again for its active time: it
  /// may have been re-elected between two probes.
  private mutating func dateAgain(_ index: Int, now: MonotonicTime) {
    guard nodes.count(where: { $0.word.isActive }) > 1,
      nodes[index].word.activeTime?.question == ProbeResult.ActiveTime.Query.none,
      now >= nodes[index].rest.activeTime + Self.datingInterval
    else { return }
    nodes[index].word.activeTime?.question = .due
  }
}
