import Sys
import TLS

/// What sets a handshake apart from others of its `Demand`.
enum Standing: Int32, CaseIterable {
  /// The client offers to resume a session. Looked for only while that pays.
  case resuming
  case ordinary
  /// The kernel has probably dropped this connection before. It has just arrived, but its client
  /// has waited for seconds, and is the likeliest to leave.
  case retried
}

/// The state of a worker's handshakes that wait for their turn.
struct HandshakeQueue {
  var gate = StormGate()
  var overload = Overload()
  /// Tokens of connections that joined the queue in this turn.
  var arrivals: [UInt64] = []
  /// Since when handshakes have waited longer than they should; nil where they do not. The newest
  /// are begun first until none waits.
  fileprivate(set) var crowdedSince: MonotonicTime?
  var isCrowded: Bool { crowdedSince != nil }
  /// How many handshakes were begun.
  fileprivate(set) var turns = 0
  /// What one full handshake has taken lately, on average. While all clients resume older sessions,
  /// nobody knows: an RSA-4096 key takes 5 ms.
  private(set) var cost: Timeout
  private var isCostKnown = false
  /// How many handshakes in a row have ended without a ticket.
  private var ticketsOmitted = 0
  /// For each demand, the last turn in which handshakes were continued, and how long that took.
  fileprivate var continued = Demand.allCases.map { _ in (turn: UInt64(0), time: Duration.zero) }

  /// Every seventh handshake is of a client with more than a low demand, if there is one.
  private static let turnsForEachBusy = 7
  /// To resume a session costs 0.1 ms. Below this cost of a full handshake, it is hardly worth to
  /// look for clients that can.
  private static let highCost = Timeout(.microseconds(500))
  /// In a storm, one in so many still gets a ticket: who connects again and again soon has one.
  private static let handshakesForEachTicket = 16

  fileprivate var isResumptionWorthIt: Bool { cost > Self.highCost }
  /// Clients that offer to resume a session come before others.
  var sortsByResumption: Bool { isCrowded && isResumptionWorthIt }

  /// Whose handshakes this turn prefers. Each demand comes first now and then, so none starves.
  fileprivate var order: [Demand] {
    let (round, turn) = turns.quotientAndRemainder(dividingBy: Self.turnsForEachBusy)
    return switch (turn, round % 3) {
    case (0, 0): [.raised, .high, .extreme, .checking, .low]
    case (0, 1): [.extreme, .high, .raised, .checking, .low]
    case (0, _): [.high, .extreme, .raised, .checking, .low]
    // Anybody can ask for health, so those who do share the other turns with the rest.
    case _ where turn.isMultiple(of: 2): [.low, .checking, .raised, .high, .extreme]
    default: [.checking, .low, .raised, .high, .extreme]
    }
  }

  /// - Parameter hasTLS: without it, there are no handshakes.
  init(hasTLS: Bool) {
    cost = hasTLS ? Timeout(.milliseconds(5)) : .zero
  }

  /// Whether it is this handshake's turn to get a ticket in a storm.
  mutating func takeTicket() -> Bool {
    ticketsOmitted = (ticketsOmitted + 1) % Self.handshakesForEachTicket
    return ticketsOmitted == 0
  }

  mutating func note(cost latest: Duration) {
    let latest = latest.wholeNanoseconds
    let average = isCostKnown ? cost.nanoseconds : latest
    isCostKnown = true
    cost = Timeout(.nanoseconds(average + (latest - average) / 8))
  }
}

extension Worker {
  /// Begins handshakes that wait for their turn. This is the last thing in a turn of the loop, and
  /// takes a millisecond, or one handshake, or half of the turn: the first message costs a server
  /// more than everything after it, 5 ms with an RSA-4096 key, and would delay all other
  /// connections.
  ///
  /// Clients with little demand come first, in turns with `HealthCheckers`. But every seventh turn
  /// is for one of the others: one address may stand for a whole office. Among equals every second
  /// one is a client that offers to resume a session. The others are served in the order in which
  /// they came, until one has waited for longer than `handshakeDelayTarget`. From then on the
  /// newest come first: serving the oldest would mean to work only for clients that give up before
  /// they have their answer.
  func beginHandshakes() {
    if connections.count(.waiting) > 0 { beginSome() }
    // Those that made the crowd may all have left.
    if connections.count(.waiting) == 0 { handshakes.crowdedSince = nil }
    if let since = handshakes.crowdedSince {
      watchForOverload(since: since)
      // The worker no longer sleeps, and the thread for health checks may need the same core.
      NamedThread.endSpentSlice()
      connectionLog.isCrowded(control.counts, now: now)
    } else if connectionLog.crowd != nil {
      connectionLog.isCalm(control.counts, now: now, isLast: isFinished)
    }
  }

  private func beginSome() {
    var start = time.monotonic()
    // Or as long as everything else in this turn.
    let end = start + max(limits.turnHandshakeTime, start - now)
    // Clients may spend all their patience in the kernel's queue, and never wait in this one.
    if !handshakes.isCrowded, acceptor.isBehind(self) { handshakes.crowdedSince = now }
    for _ in 0..<min(limits.turnHandshakesMax, connections.count(.waiting)) {
      guard let next = nextHandshake() else { break }
      if !handshakes.isCrowded, now - next.lastProgress > limits.handshakeDelayTarget {
        handshakes.crowdedSince = now
      }
      if handshakes.isCrowded, putBack(next) { continue }
      // No event has told of a client that left before it was accepted.
      if keepsClientsWaiting, next.transport.hasPeerFinished {
        next.peerFinished(on: self)
        continue
      }
      limitUnfinished()
      handshakes.gate.count(next.demand) { $0.turns += 1 }
      next.beginHandshake(on: self)
      let time = time.monotonic()
      // Health checks only end here, and some clients send their first message in several parts.
      if next.transport.hasAnsweredHello {
        control.counts.handshakeWaits.add(now - next.lastProgress)
        next.lastProgress = now
        if !next.transport.isResumed { noteFullHandshake(of: next, cost: time - start) }
      }
      start = time
      if time >= end { break }
    }
    // Most connections have had their turn, and never changed what they wait for.
    for token in handshakes.arrivals {
      connections.find(token: token)?.waitForTurn(on: self)
      if handshakes.isCrowded { connections.park(token: token) }
    }
    handshakes.arrivals.removeAll(keepingCapacity: true)
    control.note(begun: connections.count(.begun))
  }

  /// Moves a late handshake behind all others of its client's demand, if that has grown since. The
  /// first connections of each busy client seem modest, and would take all turns for seconds.
  private func putBack(_ connection: Connection) -> Bool {
    guard now - connection.lastProgress > limits.handshakeDelayTarget else { return false }
    let demand = admission.demand(of: connection.client)
    guard !demand.isModest, demand.rawValue > connection.demand.rawValue else { return false }
    connection.demand = demand
    connection.enter(connection.phase, since: connection.since, self)
    connections.move(connection, to: connection.list, asOldest: true)
    handshakes.arrivals.append(connection.token)
    return true
  }

  /// In a storm with a cheap key, most full handshakes end without a session ticket. It takes a
  /// twelfth of a connection's time now, when others wait for that time. It would save a quarter
  /// later, and only for clients that resume sessions, which Vault's command does not.
  private func noteFullHandshake(of connection: Connection, cost: Duration) {
    // At a stop, it matters what clients cost that cannot resume a session.
    handshakes.note(cost: cost)
    if limits.alwaysGivesTickets || handshakes.isResumptionWorthIt { return }
    guard isInStorm, waitsTooLong(connection.demand), !handshakes.takeTicket() else { return }
    connection.transport.omitTicket()
  }

  /// New clients wait, for their turn or for a place.
  var keepsClientsWaiting: Bool { handshakes.isCrowded || admission.fullSince != nil }

  /// Handshakes have waited for too long, for more than a moment.
  var isInStorm: Bool {
    handshakes.crowdedSince.map { now - $0 >= limits.firstRequestTime } ?? false
  }

  /// A handshake of this demand has waited for longer than `handshakeDelayTarget`.
  func waitsTooLong(_ demand: Demand) -> Bool {
    Standing.allCases.contains { standing in
      guard let oldest = connections.first(.waiting(demand, standing)) else { return false }
      return now - oldest.lastProgress > limits.handshakeDelayTarget
    }
  }

  private func nextHandshake() -> Connection? {
    handshakes.turns &+= 1
    // Who cannot finish its handshakes does not begin more.
    for demand in handshakes.order where continuationTime(demand) <= limits.turnContinuationTime {
      if let next = nextHandshake(of: demand) { return next }
    }
    return nil
  }

  private func nextHandshake(of demand: Demand) -> Connection? {
    func first(_ standing: Standing) -> Connection? {
      connections.first(.waiting(demand, standing), youngest: handshakes.isCrowded)
    }
    // Nothing proves that a client can resume, so the others have every second turn.
    if handshakes.turns.isMultiple(of: 2), let resuming = first(.resuming) { return resuming }
    guard let ordinary = first(.ordinary) else { return first(.resuming) ?? first(.retried) }
    // Some that seem retried are new, and must not wait behind those that are late for certain.
    guard let retried = first(.retried),
      retried.lastProgress - ordinary.lastProgress > limits.handshakeDelayTarget * 2
    else { return ordinary }
    return retried
  }

  /// Takes the next step of a handshake, if this turn has time left for clients of its demand.
  func stepHandshake(of connection: Connection) -> TLSProgress {
    // `beginHandshakes` has given the first message its time.
    guard connection.transport.hasAnsweredHello else { return connection.transport.handshake() }
    let spent = continuationTime(connection.demand)
    if spent > limits.turnContinuationTime { return .budgetSpent }
    let start = time.monotonic()
    let progress = connection.transport.handshake()
    // It counts even if the clock is too coarse to show it.
    let taken = max(time.monotonic() - start, .nanoseconds(1))
    handshakes.continued[Int(connection.demand.rawValue)] = (turnNumber, spent + taken)
    return progress
  }

  private func continuationTime(_ demand: Demand) -> Duration {
    let last = handshakes.continued[Int(demand.rawValue)]
    return last.turn == turnNumber ? last.time : .zero
  }

  /// Handshakes that clients begin and never finish hold more memory than anything else. Where
  /// there are too many, closes the oldest one; if even that is younger than `firstRequestTime`,
  /// the oldest of the clients with the greatest demand.
  private func limitUnfinished() {
    guard connections.count(.begun) >= limits.handshakesMax else { return }
    let oldest = Demand.allCases.reversed().compactMap { connections.first(.begun($0)) }
    guard let first = oldest.min(by: { $0.since < $1.since }) else { return }
    (now - first.since >= limits.firstRequestTime ? first : oldest[0]).close(self, .overload)
  }

  /// Closes the oldest handshake that waits for its turn, of the clients with the greatest demand.
  /// If these are busy, and none of theirs waits, one goes whose first message has not come.
  ///
  /// - Returns: false where there is none of a demand that `mayGo`, or no storm.
  func closeWaiting(where mayGo: (Demand) -> Bool) -> Bool {
    guard isInStorm else { return false }
    for demand in Demand.allCases.reversed() where mayGo(demand) {
      let waiting = Standing.allCases.reversed().map { SlotLists.List.waiting(demand, $0) }
      let silent = demand.isBusy ? [SlotLists.List.silent(demand)] : []
      for list in waiting + silent {
        guard let oldest = connections.first(list), oldest.phase.isHandshaking,
          !oldest.hasJustSent
        else { continue }
        oldest.close(self, .overload)
        return true
      }
    }
    return false
  }
}

extension StreamSocket {
  /// See `Transport.offersSession`.
  func offersSession(_ pool: BufferPool) -> Bool {
    pool.withScratch(atLeast: BufferPool.blockBytes) { output in
      _ = peek(into: &output)
      return HelloPeek.offersSession(output.span)
    }
  }
}

extension SlotLists.List {
  /// A handshake that waits for its turn.
  static func waiting(_ demand: Demand, _ standing: Standing) -> Self {
    Self(.waiting, rank: 3 * demand.rawValue + standing.rawValue)
  }

  /// Handshakes that the client must continue.
  static func begun(_ demand: Demand) -> Self { Self(.begun, rank: demand.rawValue) }

  /// Clients that have sent nothing yet that the worker could work on.
  static func silent(_ demand: Demand) -> Self { Self(.silent, rank: demand.rawValue) }
}
