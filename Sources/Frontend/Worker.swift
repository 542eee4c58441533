import HTTP1
import Sys
import Telemetry

/// An event loop on its own thread. It owns its poller, its connections, their deadlines and a pool
/// of empty buffers; no other thread uses them.
final class Worker {
  let listeners: [Listener]
  let limits: FrontendLimits
  let accessLog: AccessLogMode
  let log: Log
  let logWriter: LogWriter
  let state: FrontendState
  let admission: Admission
  let control: WorkerControl
  let responders: [any Responder]
  /// Empty memory blocks, which connections borrow while they have bytes to store.
  let buffers: BufferPool

  let deadlines: DeadlineQueue
  /// The time at the start of this turn of the loop.
  private(set) var now: MonotonicTime
  private(set) var date: HTTPDate
  private var dateSeconds: Int64
  /// How far the worker is with the stop of the frontend.
  private var stage = FrontendState.Stage.running
  /// From when on no request waits for an active node. A drain leaves clients the time to send the
  /// rest of their bodies after that, and to read their answers.
  private(set) var holdsEnd = MonotonicTime(nanoseconds: .max)
  let connections: ConnectionTable
  var rests: RestLimit
  var shortage = Shortage()
  var departure = Departure()

  let poller: Poller
  var warm = WarmSessions()
  let acceptor: Acceptor
  private var due: [Int] = []
  /// Tokens of connections that have more to do, and continue in this order in the next turns.
  var queue: [UInt64] = []
  /// Tokens of connections whose held request must be tried again, because something was published.
  private(set) var waiting: ArraySlice<UInt64> = []
  let connectionLog: ConnectionLog
  var handshakes: HandshakeQueue
  /// Handshakes were late or shed, and the log or the kernel's filter must hear the end.
  var isStormy = false
  /// The number of this turn of the loop.
  private(set) var turnNumber: UInt64 = 0
  private var answersInTurn: UInt64 = 0

  private static let wakeupToken = UInt64.max
  let time: TimeSource

  /// - Parameters:
  ///   - time: read at the start of each turn of the loop.
  ///   - faults: takes reports of broken invariants.
  init(
    _ configuration: FrontendConfiguration, state: FrontendState, admission: Admission,
    control: WorkerControl, time: TimeSource = .system, faults: Faults = Faults()
  ) throws(SystemError) {
    buffers = BufferPool(faults: faults)
    listeners = configuration.listeners
    limits = configuration.limits
    connections = ConnectionTable(ParkingLot(pool: buffers, limits: limits))
    accessLog = configuration.accessLog
    log = configuration.log
    logWriter = configuration.logWriter
    responders = configuration.listeners.map { $0.makeResponder() }
    connectionLog = ConnectionLog(configuration.log)
    acceptor = Acceptor(listeners: configuration.listeners.count)
    self.state = state
    self.admission = admission
    self.control = control
    self.time = time
    let start = time.now()
    (now, dateSeconds) = (start.monotonic, start.epochSeconds)
    date = HTTPDate(WallClock.httpText(dateSeconds))
    deadlines = DeadlineQueue(now: now)
    rests = RestLimit(admission.placesForEachWorker)
    handshakes = HandshakeQueue(hasTLS: listeners.contains(where: \.isTLS))
    poller = try Poller()
    try poller.add(control.wakeup.number, .read, token: Self.wakeupToken)
  }

  /// Starts to accept connections.
  ///
  /// - Throws: the error of epoll_ctl(2) where a listener cannot be watched.
  func start() throws(SystemError) {
    try acceptor.start(self)
  }

  // MARK: The loop

  /// Runs the loop until the worker is draining and its last connection is closed.
  func run() {
    do {
      while !isFinished { try turn(waiting: waitMilliseconds) }
    } catch {
      // epoll_wait fails only because of a bug: a wrong descriptor or a wrong pointer.
      preconditionFailure("a worker cannot wait for events: \(error)")
    }
  }

  /// New connections should go to other servers: answers close their connections (`Departure`),
  /// and health checks fail. It holds for all workers at the same moment, and throughout a drain.
  var isLeaving: Bool { state.stage != .running }
  /// Idle connections are being closed, and no more are accepted.
  var isDraining: Bool { stage == .draining || stage == .stopping }
  /// The time for the drain is over.
  var isStopping: Bool { stage == .stopping }

  /// The worker is draining and its last connection is closed.
  var isFinished: Bool { isDraining && acceptor.isStopped && connections.count == 0 }

  /// One turn of the loop: new events, connections left over from the last turn, held requests,
  /// expired deadlines, then new TLS handshakes. A queued connection gets its turn from the queue,
  /// and not for its events as well.
  func turn(waiting milliseconds: Int32) throws(SystemError) {
    let count = try poller.wait(milliseconds: milliseconds)
    readClocks()
    turnNumber &+= 1
    let left = queue.isEmpty ? [] : takeQueued()
    for index in 0..<count { handle(poller.event(index)) }
    for token in left { goOn(token) }
    answerWaiting()
    expireDeadlines()
    acceptor.retry(self)
    // Reading `handshakes` costs a check by the runtime, which most turns are spared.
    if isStormy || connections.count(.waiting) > 0 {
      beginHandshakes()
      updateGate()
      isStormy = handshakes.isCrowded || !handshakes.gate.isOpen || connectionLog.crowd != nil
    }
    countTurn()
  }

  /// Counts an answer of this turn.
  @inline(__always)
  func countAnswer(status: Int, method: MethodLabel) {
    answersInTurn &+= 1
    control.counts.countAnswer(status: status, method: method)
  }

  /// All answers of a turn share its duration, so that no request has to read the clock.
  private func countTurn() {
    let (counts, length) = (control.counts, time.monotonic().nanoseconds - now.nanoseconds)
    counts.turnDurations.add(nanoseconds: length)
    counts.requestDurations.add(nanoseconds: length, times: answersInTurn)
    answersInTurn = 0
    counts.levels.set(.idleConnections, to: connections.count(.idle))
    let unfinished = connections.count(.waiting) + connections.count(.begun)
    counts.levels.set(.handshakes, to: unfinished)
  }

  /// There is work that no event will report.
  var hasWork: Bool { !queue.isEmpty || !waiting.isEmpty || connections.count(.waiting) > 0 }

  private var waitMilliseconds: Int32 {
    if hasWork { return 0 }
    // -1 means no limit, and without a sign it is the greatest number.
    let sleep = UInt32(bitPattern: deadlines.sleepMilliseconds(now: now))
    let retry = UInt32(bitPattern: acceptor.retryMilliseconds(now: now))
    if !isStormy { return Int32(bitPattern: min(sleep, retry)) }
    let gate = UInt32(bitPattern: handshakes.gate.sleepMilliseconds(now: now))
    // The end of a crowd is told in time.
    let report: UInt32 = connectionLog.crowd == nil ? .max : 1000
    return Int32(bitPattern: min(sleep, retry, gate, report))
  }

  private func handle(_ event: PollEvent) {
    if event.token == Self.wakeupToken {
      control.wakeup.clear()
      control.giveSign()
      handleWakeup()
    } else if let index = Acceptor.listenerIndex(of: event.token) {
      // In a crowd, a single handshake may take 5 ms, and thousands may arrive in a second.
      let budget = handshakes.isCrowded ? 4 * limits.acceptBudget : limits.acceptBudget
      acceptor.accept(index, budget: budget, on: self)
    } else if let connection = connections.find(token: event.token) {
      handle(event, connection)
    }
  }

  @inline(__always)
  private func handle(_ event: PollEvent, _ connection: Connection) {
    if event.isBroken {
      connection.breakOff(on: self)
      return
    }
    if event.isReadable { connection.transport.becomeReadable() }
    if event.isHangup { connection.peerFinished(on: self) }
    if case .closed = connection.phase { return }
    // Both directions are closed. The answer cannot reach the client, and a held connection reads
    // nothing that would show this.
    if event.isShutDown, case .holding = connection.phase {
      connection.close(self, .abandonedHold)
      return
    }
    if !connection.isQueued { connection.advance(on: self) }
  }

  private func handleWakeup() {
    if control.takeNews() {
      waiting = (connections.all(.held) + connections.all(.left)).map(\.token)[...]
    }
    if admission.takeRoomRequest() { makeRoomForOthers() }
    switch state.stage {
    case .running, .leaving: break
    case .draining: beginDrain()
    case .stopping: closeAll()
    }
  }

  /// Tries held requests again, the oldest first. One turn of the loop takes only `heldAnswersMax`
  /// of them, so that other connections are served in between.
  private func answerWaiting() {
    guard !waiting.isEmpty else { return }
    let some = waiting.prefix(limits.heldAnswersMax)
    waiting.removeFirst(some.count)
    for token in some {
      guard let connection = connections.find(token: token), case .holding = connection.phase
      else { continue }
      connection.answerHeld(self, mayHold: true)
      connection.advance(on: self)
    }
  }

  private func goOn(_ token: UInt64) {
    guard let connection = connections.find(token: token) else { return }
    connection.isQueued = false
    connection.advance(on: self)
  }

  private func expireDeadlines() {
    deadlines.expire(now: now, into: &due)
    guard !due.isEmpty else { return }
    for slot in due { connections.find(slot: slot)?.expire(on: self) }
    due.removeAll(keepingCapacity: true)
  }

  private func readClocks() {
    let moment = time.now()
    now = moment.monotonic
    if moment.epochSeconds != dateSeconds {
      dateSeconds = moment.epochSeconds
      date = HTTPDate(WallClock.httpText(dateSeconds))
    }
  }

  // MARK: Drain

  /// Lets every connection finish its open request. Idle connections are closed one after the
  /// other, so slowly that their clients can make new TLS handshakes meanwhile, here or elsewhere.
  /// Until the last one is closed, the worker accepts new connections.
  private func beginDrain() {
    guard !isDraining else { return }
    stage = .draining
    let whole = limits.drainTimeout.nanoseconds
    holdsEnd = now + .nanoseconds(max(whole / 2, whole - limits.discardTimeout.nanoseconds))
    for connection in connections.all {
      // A request may have arrived since the last event.
      _ = connection.transport.lookAgain()
      if !connection.isQueued { connection.advance(on: self) }
    }
    // A socket is closed with the last reference to its connection, so the list holds none.
    let idle = connections.all(.idle).map(\.token)
    planDeparture(idle: idle)
    for token in idle {
      guard let connection = connections.find(token: token) else { continue }
      if departureTime(of: token) - now > .milliseconds(DeadlineQueue.tickMilliseconds) {
        connection.setDeadline(self)
      } else if connection.transport.lookAgain() {
        // Many connections take time, and a request has come since the first look.
        resumeLater(connection)
      } else if connection.closeGracefully(self, .drained) == .again {
        connection.endTurn(on: self)
      }
    }
    acceptor.stop(at: departure.end, self)
  }

  /// Closes all connections, because the time for the drain is over. Held requests are answered
  /// first, without an active node.
  private func closeAll() {
    (stage, departure) = (.stopping, Departure())
    holdsEnd = now
    acceptor.stop(at: now, self)
    for connection in connections.all {
      if case .holding = connection.phase {
        connection.answerHeld(self, mayHold: false)
        connection.advance(on: self)
      }
      connection.cut(on: self)
    }
  }
}
