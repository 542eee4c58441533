import HTTP1
import Sys
import TLS

/// One client connection, from `accept` to its `CloseReason`. Confined to its worker's thread.
/// A property that changes before the TLS handshake is begun must be kept by `ParkingLot`, too.
///
/// `advance` gives the connection a turn. It takes steps until it has to wait, or until the turn's
/// budget is spent. Each phase has one function of the same name, one interest and one deadline:
///
/// ```
/// phase               waits for            deadline, from            after the deadline
/// readingProxyHeader  readable, hangup     3 s, accept               closed
/// handshaking due     readable             10 s, accept or PROXY     closed
///             waiting the peer's end, turn 60 s, accept or PROXY     closed
///             begun   readable             10 s, accept or PROXY     closed
/// readingHead due     readable             10 s, when it was due     close_notify, closed
///             begun   readable             10 s, its first byte      408, lingering
///             idle    readable             75 s, the last answer     close_notify, closed
/// holding             the peer's end       --hold, its head          503
/// writingResponse     writable             10 s, the answer          closed
/// discardingBody      readable             5 s, the answer           lingering
/// lingering           readable             10 s, our FIN             closed
/// ```
///
/// A handshake's 10 s do not run while it is `waiting`. The first request has one deadline for
/// `due` and `begun` together. Where the table says close_notify, a connection whose last answers
/// are still in the kernel lingers first. In a drain, a connection that is not `isUnderWay` has one
/// second, and holds end at `Worker.holdsEnd`.
///
/// Any phase can leave unsent bytes: handshake messages, session tickets, the answer to a key
/// update. `send` sends them after each step. While some remain, the connection reads nothing and
/// waits until the client takes them; the phase's deadline keeps running.
final class Connection {
  /// Its index in the worker's connection table and deadline queue.
  let slot: Int
  /// Identifies the connection in poll events: the slot, and a generation that differs for each
  /// connection in that slot.
  let token: UInt64
  /// The connection's number in the log, unique over all workers.
  let id: UInt64
  let listenerIndex: Int
  /// The other end of the socket: the client, or the load balancer in front of it.
  let peer: SocketAddress

  let transport: Transport
  private(set) var phase: ConnectionPhase
  /// When the phase's deadline started to count.
  private(set) var since: MonotonicTime
  let receive: ByteBuffer
  var parser: RequestParser
  var body = BodyDiscard.none
  /// Bytes of bodies since the last progress.
  var bodyBytes = 0
  /// Requests answered so far.
  var requests = 0
  /// How many more requests may be answered in this turn.
  var requestsLeft = 0
  var proxy = ProxyState()
  /// `Admission` counts this connection for its client.
  var isCounted = false
  /// `Admission` counts the unfinished handshake for the client.
  var isHandshakeCounted = false
  /// How many connections the client has opened lately.
  var demand = Demand.low
  /// How many more parts of its first TLS message may wait for a turn with that demand.
  var helloPartsLeft: UInt8 = 8
  /// The place of its handshake among those of the same demand.
  var standing = Standing.ordinary
  /// When the client's first TLS message came, its handshake was begun, or enough of a body came.
  var lastProgress: MonotonicTime
  /// How long the handshake has waited for its turns, in all; at most `turnTimeout`.
  var waitedForTurns = Timeout.zero
  /// Since when the worker has had no time to continue the handshake.
  var putOffSince: MonotonicTime?
  /// The kernel keeps nothing to send after the close: it has sent all, or discards the rest.
  var hasNoRest = false
  /// When the client last took a part of an answer that did not fit into the socket.
  private var lastTaken = MonotonicTime.zero
  /// The phase has had a second more than its time, because the worker was late.
  private var hasExtraTime = false
  /// Its list in the connection table.
  private(set) var list: SlotLists.List?
  /// The connection is in the worker's queue and gets a turn, even without an event.
  var isQueued = false
  /// The TLS session keeps its record buffers until `coolDown`.
  var isWarm = false
  /// The events that its descriptor is registered for.
  private(set) var interest: Interest

  init(
    _ socket: consuming StreamSocket, slot: Int, token: UInt64, id: UInt64, listenerIndex: Int,
    peer: SocketAddress, phase: ConnectionPhase, since: MonotonicTime, _ pool: BufferPool,
    _ limits: FrontendLimits
  ) {
    self.slot = slot
    self.token = token
    self.id = id
    self.listenerIndex = listenerIndex
    self.peer = peer
    transport = Transport(socket: socket, pool: pool, unsentBytesMax: limits.unsentBytesMax)
    receive = ByteBuffer(pool: pool, bytesMax: limits.message.headBytesMax + BufferPool.blockBytes)
    self.phase = phase
    interest = phase.interest
    parser = RequestParser(limits: limits.message)
    self.since = since
    lastProgress = since
  }

  /// For `ParkingLot`: the connection is still in its list, and its first message in the kernel.
  func returnFromParking() {
    list = phase.list(demand, standing)
    transport.becomeReadable()
  }

  /// The client's address: from the PROXY header where it names one, else the other end of the
  /// socket.
  var client: SocketAddress { proxy.client ?? peer }

  /// Changes the phase. Only this function does, so that the worker's lists and its count of held
  /// requests always match.
  func enter(_ next: ConnectionPhase, since: MonotonicTime, _ worker: Worker) {
    let (old, new) = (list, next.list(demand, standing))
    // The working ones are also ordered by when their phase began.
    let keepsPlace = old == new && !(new == .working && self.since < since)
    if case .holding = phase, new?.isHeld != true {
      worker.control.counts.holdDurations.add(worker.now - self.since)
    }
    phase = next
    self.since = since
    hasExtraTime = false
    if keepsPlace { return }
    list = new
    worker.move(self, from: old, to: new)
  }

  // MARK: A turn

  /// Gives the connection a turn: takes steps until it has to wait, or until the turn's budget is
  /// spent.
  func advance(on worker: Worker) {
    transport.beginTurn(worker.limits)
    requestsLeft = worker.limits.turnRequestsMax
    var step = send(.again, worker)
    while step == .again { step = send(takeStep(worker), worker) }
    settle(worker, step)
  }

  @inline(__always)
  private func takeStep(_ worker: Worker) -> Step {
    switch phase {
    case .readingProxyHeader: readProxyHeader(worker)
    case .handshaking(.due): queueHandshake(worker)
    case .handshaking(.waiting): .wait
    case .handshaking(.begun): handshake(worker)
    case .readingHead: readHead(worker)
    case .holding: hold()
    case .writingResponse(let next): writeResponse(worker, then: next)
    case .discardingBody(let reason): discardBody(worker, then: reason)
    case .lingering(let reason, let finIsSent): linger(worker, reason, finIsSent: finIsSent)
    case .closed: .closed
    }
  }

  /// Sends what the step has written. If the client does not take all of it, the connection waits
  /// before it does anything else.
  @inline(__always)
  private func send(_ step: Step, _ worker: Worker) -> Step {
    if step == .closed { return .closed }
    let unsent = transport.unsentBytes
    // The kernel keeps the bytes back for the FIN, so that must follow in this turn.
    switch transport.send(withEnd: step == .again && phase.endsOnceSent) {
    case .sent: return step
    case .blocked:
      if transport.unsentBytes < unsent { lastTaken = worker.now }
      return .wait
    case .broken: return breakOff(on: worker)
    }
  }

  /// Ends the turn: returns the borrowed blocks to the worker's pool, sets the deadline, and
  /// registers the events to wait for.
  private func settle(_ worker: Worker, _ step: Step) {
    if let fault = worker.buffers.faults.take() {
      worker.report(fault, self)
      if step != .closed { close(worker, .internalError) }
      return
    }
    if step == .closed { return }
    receive.settle(spare: Transport.readBytesMin)
    transport.settle()
    worker.keepWarm(self)
    setDeadline(worker)
    switch step {
    case .yield: worker.resumeLater(self)
    case .queue: worker.handshakes.arrivals.append(token)
    case .again, .wait, .closed: watch(worker)
    }
  }

  private func watch(_ worker: Worker) {
    var wanted = phase.interest
    if transport.unsentBytes > 0 {
      wanted.remove(.read)
      wanted.insert(.write)
    }
    if wanted.rawValue != interest.rawValue {
      interest = wanted
      worker.register(self, wanted)
    }
  }

  /// Makes the worker call `expire` when the phase's time is over.
  @inline(__always)
  func setDeadline(_ worker: Worker) {
    worker.deadlines.set(slot, at: since + timeout(worker))
  }

  /// How long the phase may last. A drain hurries only connections that have nothing to lose, and
  /// held requests, which get their answer.
  private func timeout(_ worker: Worker) -> Timeout {
    let usual = phase.timeout(worker.limits, waited: waitedForTurns)
    guard worker.isDraining else { return usual }
    if case .holding = phase { return min(usual, Timeout(worker.holdsEnd - since)) }
    if list == .idle, case let time = worker.departureTime(of: token), time > since {
      return min(usual, Timeout(time - since))
    }
    return isUnderWay ? usual : min(usual, worker.limits.drainSilenceTimeout)
  }

  /// Handles the end of the phase's deadline. It first reads what arrived in time, and sends what
  /// the client has made room for, because the worker itself may be late.
  func expire(on worker: Worker) {
    if !isQueued,
      transport.unsentBytes > 0 || phase.interest.contains(.read) && transport.lookAgain()
    {
      advance(on: worker)
      let timeout = timeout(worker)
      if since + timeout > worker.now || phase.isWaitingForTurn { return }
    }
    if takeExtraTime(worker) { return }
    switch phase {
    case .readingProxyHeader: close(worker, .proxyHeaderTimeout)
    case .handshaking(.waiting): close(worker, .overload)
    case .handshaking: close(worker, .handshakeTimeout)
    case .readingHead(.begun): refuseLateHead(worker)
    case .readingHead where worker.isDraining: closeGracefully(worker, .drained)
    case .readingHead(.due): closeGracefully(worker, .headTimeout)
    case .readingHead(.idle): closeGracefully(worker, .keepAliveTimeout)
    case .holding: answerHeld(worker, mayHold: false)
    case .writingResponse: close(worker, .writeTimeout)
    case .discardingBody: beginLingering(worker, .bodyTimeout)
    case .lingering(let reason, _): close(worker, reason)
    case .closed: return
    }
    // Sends the answer or close_notify now. The connection continues in the next turn of the loop.
    if case .closed = phase { return }
    endTurn(on: worker)
  }

  /// Gives the phase one more second, once, if the worker has not handled all that came in time:
  /// more than it reads in one turn, or room for more of an answer.
  private func takeExtraTime(_ worker: Worker) -> Bool {
    if case .closed = phase { return false }
    guard !hasExtraTime else { return false }
    let hasMore = isQueued || phase.interest.contains(.read) && transport.lookAgain()
    guard phase.isWriting ? lastTaken == worker.now : hasMore else { return false }
    let timeout = timeout(worker)
    let end = worker.now + .seconds(1)
    enter(phase, since: end - .nanoseconds(timeout.nanoseconds), worker)
    hasExtraTime = true
    worker.deadlines.set(slot, at: end)
    return true
  }

  /// Sends what has been gathered outside of `advance`, and continues in the next turn of the loop.
  func endTurn(on worker: Worker) {
    settle(worker, send(.yield, worker))
  }

  /// Frees the session's record buffers, because other connections have used theirs more recently.
  func coolDown() {
    isWarm = false
    transport.coolDown()
  }
}
