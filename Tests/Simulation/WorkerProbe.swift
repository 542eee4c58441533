import Glibc
import ProxyProtocol
import Sys
import Telemetry

@testable import Frontend

/// Runs a worker turn by turn and reads its state. Only this file uses internals of the frontend.
final class WorkerProbe {
  private let worker: Worker
  private let state: FrontendState
  private let control: WorkerControl
  private let admission: Admission
  private var lastID: UInt64 = 0

  init(_ configuration: FrontendConfiguration, _ clock: HandClock) throws {
    control = try WorkerControl()
    state = FrontendState(workers: 1)
    admission = Admission(configuration.limits, wakeups: [control.wakeup])
    worker = try Worker(
      configuration, state: state, admission: admission, control: control,
      time: clock.source)
    try worker.start()
  }

  /// Sets the buffer sizes that accepted sockets inherit from the listener.
  static func setBuffers(of listener: Listener, _ settings: Settings) {
    let number = listener.socket.number
    if let bytes = settings.sendBytes { Socket.set(number, SOL_SOCKET, SO_SNDBUF, bytes) }
    if let bytes = settings.receiveBytes { Socket.set(number, SOL_SOCKET, SO_RCVBUF, bytes) }
  }

  /// Runs one turn of the loop without waiting for events.
  func turn() throws { try worker.turn(waiting: 0) }

  var wakeup: Wakeup { control.wakeup }
  /// How many held requests the worker will try again in the next turns.
  var stillToBeAsked: Int { worker.waiting.count }
  /// To be called after each publication.
  var announce: @Sendable () -> Void { { [control] in control.announce() } }
  var isFinished: Bool { worker.isFinished }
  var isDraining: Bool { worker.isDraining }
  func drain() {
    state.stage = .draining
    control.wakeup.signal()
  }
  func stop() {
    state.stage = .stopping
    control.wakeup.signal()
  }
  func askForRoom() { admission.askForRoom(now: worker.now) }

  // MARK: Budgets

  /// The most bytes that a turn may read from one connection: its budget, the read that exceeds it,
  /// and a PROXY header.
  var turnBytesMax: Int {
    worker.limits.turnBytesMax + BufferPool.blockBytes + ProxyHeaderParser.headerBytesMax
  }
  /// The most requests of one connection that a turn may answer: its budget, and one that was held
  /// before.
  var turnRequestsMax: Int { worker.limits.turnRequestsMax + 1 }

  // MARK: Counts

  var living: Int { worker.connections.count }
  var held: Int { worker.connections.heldCount }
  var placesTaken: Int { admission.placesTaken }
  var holdsTaken: Int { admission.holdsTaken }
  var connectionsCounted: Int { admission.connections.total }
  var handshakesCounted: Int { admission.handshakes.total }
  var deadlines: Int { worker.deadlines.count }

  var countedActive: Int { Int(control.counts.levels[.connections]) }
  var countedHeld: Int { Int(control.counts.levels[.heldRequests]) }
  var countedAccepted: Int { sum(control.counts.accepted) }
  var countedClosed: Int { sum(control.counts.closed) }
  var countedRequests: Int {
    sum(control.counts.redirects) + sum(control.counts.otherAnswers)
      + control.counts.answers.values.reduce(0) { $0 + sum($1) }
  }
  var countedFaults: Int { Int(control.counts.events[.internalError]) }

  private func sum<Label: CaseIterable>(_ counts: Counters<Label>) -> Int {
    Label.allCases.reduce(0) { $0 + Int(counts[$1]) }
  }

  /// Why the pool of empty buffers is not clean between turns; nil if it is.
  var bufferFault: String? {
    if !worker.buffers.isClean { return "a block in the pool has bytes in it" }
    if worker.buffers.blocksLent != 0 { return "\(worker.buffers.blocksLent) blocks are lent" }
    return nil
  }

  /// Describes an open connection, for a message.
  var survivor: String {
    guard let connection = worker.connections.all.first else { return "-" }
    return
      "connection \(connection.id) in \(connection.phase), since \(worker.now - connection.since), "
      + "unsent \(connection.transport.unsentBytes), received \(connection.receive.count), queued "
      + "\(connection.isQueued), answered \(connection.requests)"
  }

  /// The next turn would not wait, because an event or a queued connection is ready.
  var isAwake: Bool {
    if worker.hasWork { return true }
    // Events are level-triggered: the worker still gets an event that was returned here.
    return ((try? worker.poller.wait(milliseconds: 0)) ?? 0) > 0
  }

  /// Bytes have arrived that the worker will read, also from clients that have closed. While it
  /// holds a request, it reads nothing from that client.
  var hasBytesToRead: Bool {
    worker.connections.all.contains {
      if case .holding = $0.phase { false } else { Socket.unread($0.transport.number) > 0 }
    }
  }

  /// Bytes wake the worker for a connection whose handshake waits for its turn. Looks only at the
  /// newest ones, because the others have been looked at before.
  var isWokenByWaiters: Bool {
    worker.connections.count(.waiting) > 0
      && (0..<SlotLists.List.ranks).contains { rank in
        let newest = worker.connections.first(.init(.waiting, rank: rank), youngest: true)
        return newest?.interest.contains(.read) ?? false
      }
  }

  /// A connection is in the queue twice.
  var isSomebodyQueuedTwice: Bool { Set(worker.queue).count != worker.queue.count }

  // MARK: Connections

  /// Returns the connections that were accepted since the last call.
  func newConnections() -> [ServerSide] {
    let new = worker.connections.all.filter { $0.id > lastID }
    for connection in new { lastID = max(lastID, connection.id) }
    return new.map { ServerSide($0, in: worker.connections) }
  }

  /// Compares every connection with the worker's counters and lists. Returns the first difference;
  /// nil if there is none.
  func disagreement() -> String? {
    let connections = worker.connections.all
    if connections.count != living { return "\(connections.count) connections, counted \(living)" }
    let counted = connections.count { $0.isCounted }
    if worker.limits.connectionsPerAddressMax > 0, counted != connectionsCounted {
      return "\(counted) of clients, counted \(connectionsCounted)"
    }
    let handshakes = connections.count { $0.isHandshakeCounted }
    if worker.limits.handshakesPerAddressMax > 0, handshakes != handshakesCounted {
      return "\(handshakes) handshakes of clients, counted \(handshakesCounted)"
    }
    if let crowded = crowdedClient(connections) { return crowded }
    for connection in connections {
      if let fault = fault(connection) { return "connection \(connection.id) \(fault)" }
    }
    let queued = worker.queue.count { worker.connections.find(token: $0) != nil }
    if queued != connections.count(where: \.isQueued) {
      return "the queue does not match the connections marked as queued"
    }
    for list in SlotLists.List.all {
      if let disagreement = disagreement(of: list, connections) { return disagreement }
    }
    return nil
  }

  /// Finds a client with more connections than allowed. An IPv4 address is one client, and so is an
  /// IPv6 network of 64 bits.
  private func crowdedClient(_ connections: [Connection]) -> String? {
    let most = worker.limits.connectionsPerAddressMax
    guard most > 0 else { return nil }
    let clients = connections.filter { $0.isCounted }.map { connection in
      (connection.client.family, connection.client.high)
    }
    for client in clients where clients.count(where: { $0 == client }) > most {
      return "a client has \(clients.count { $0 == client }) connections, at most \(most)"
    }
    return nil
  }

  /// The connection that has been idle for longest; nil where one is not idle, and has been without
  /// progress for even longer.
  var longestIdle: LongestIdle? {
    let all = SlotLists.List.unfinished + [.idle]
    let oldest = all.compactMap { worker.connections.first($0) }.min { $0.since < $1.since }
    return oldest?.list == .idle ? oldest.map { LongestIdle($0) } : nil
  }

  private func fault(_ connection: Connection) -> String? {
    if !worker.deadlines.isSet(connection.slot) { return "in \(connection.phase) has no deadline" }
    if worker.connections.find(token: connection.token) !== connection {
      return "is not found by its token"
    }
    if case .closed = connection.phase { return "is closed" }
    if case .readingHead(.idle) = connection.phase, connection.transport.isInRecord {
      return "is idle with a part of a request"
    }
    return nil
  }

  /// Checks that a list has exactly the connections of its phase, the oldest first.
  private func disagreement(of list: SlotLists.List, _ all: [Connection]) -> String? {
    let listed = worker.connections.all(list)
    let count = all.count { $0.phase.list($0.demand, $0.standing) == list }
    if listed.count != count { return "\(count) are \(list), and \(listed.count) are in the list" }
    if listed.contains(where: { $0.phase.list($0.demand, $0.standing) != list }) {
      return "a connection in the list \(list) is not \(list)"
    }
    guard list == .idle || list == .held else { return nil }
    for (older, younger) in zip(listed, listed.dropFirst()) where older.since > younger.since {
      return "\(younger.id) is \(list) for longer than \(older.id), but comes after it"
    }
    return nil
  }
}

/// The connection that must be closed first to make room.
struct LongestIdle {
  private weak var connection: Connection?
  private let since: MonotonicTime
  private let requests: Int
  let address: String

  fileprivate init(_ connection: Connection) {
    self.connection = connection
    since = connection.since
    requests = connection.requests
    address = connection.peer.description
  }

  /// The connection is still idle and has had no request since.
  var isUntouched: Bool {
    guard let connection, case .readingHead(.idle) = connection.phase else { return false }
    return connection.since == since && connection.requests == requests
  }
}

/// The server's side of one connection. It does not keep the connection alive.
struct ServerSide {
  let id: UInt64
  let peer: String
  let listenerIndex: Int
  private let token: UInt64
  private weak var table: ConnectionTable?
  /// After it was parked, this is another object.
  private var connection: Connection? { table?.find(token: token) }

  fileprivate init(_ connection: Connection, in table: ConnectionTable) {
    id = connection.id
    peer = connection.peer.description
    listenerIndex = connection.listenerIndex
    (token, self.table) = (connection.token, table)
  }

  var isLiving: Bool {
    guard let connection else { return false }
    if case .closed = connection.phase { return false }
    return true
  }

  var isLingering: Bool {
    if case .lingering = connection?.phase { true } else { false }
  }

  /// The server has decided on its last answer, or the connection is closed.
  var isEnding: Bool {
    switch connection?.phase {
    case .lingering, .closed, .writingResponse(then: .linger), .writingResponse(then: .close): true
    default: false
    }
  }

  /// The server's socket; nil if it is closed.
  var descriptor: Int32? { isLiving ? connection?.transport.number : nil }
  /// How many bytes the server has read from the socket; nil if it is closed.
  var bytesTaken: Int? { descriptor.map(Socket.taken) }
  var requests: Int { connection?.requests ?? 0 }
  var phase: String { connection.map { "\($0.phase)" } ?? "gone" }
}
