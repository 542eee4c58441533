import Glibc
import ProxyProtocol
import Serving
import Sys
import Telemetry
import TestSupport

@testable import Frontend

/// Single-steps a worker and reads its state. Only this file uses internals of the frontend.
final class WorkerProbe {
  private let worker: Worker
  private let lifecycle = Lifecycle(log: .silent)
  private let control: LoopControl
  private let capacity: ConnectionLimits
  private let listeners: [Listener]
  private let time: TimeSource
  private var lastID: UInt64 = 0

  init(_ configuration: FrontendConfiguration, _ clock: ManualClock) throws {
    listeners = configuration.listeners
    time = clock.source
    let group = try WorkerGroup(configuration, FrontendState(lifecycle))
    control = group.loops.controls[0]
    capacity = group.capacity
    worker = try Worker(group, index: 0, time: clock.source)
  }

  /// Sets the buffer sizes that accepted sockets inherit from the listener.
  static func setBuffers(of listener: Listener, _ settings: Settings) {
    let descriptor = listener.socket.fileDescriptor
    if let bytes = settings.sendBytes { Socket.set(descriptor, SOL_SOCKET, SO_SNDBUF, bytes) }
    if let bytes = settings.receiveBytes { Socket.set(descriptor, SOL_SOCKET, SO_RCVBUF, bytes) }
  }

  /// Runs one iteration of the loop without waiting for events.
  func iterate() throws { try worker.iterate(waiting: 0) }

  var wakeup: Wakeup { control.wakeup }
  /// How many held requests the worker will try again in the next iterations.
  var pendingRetries: Int { worker.retries.count }
  /// To be called after each publication.
  var announce: @Sendable () -> Void { { [control] in control.announce() } }
  var isFinished: Bool { worker.isFinished }
  var isDraining: Bool { worker.context.drain.isStopping }
  func drain() {
    let timeout = Duration.nanoseconds(worker.context.limits.timeouts.shutdown.nanoseconds)
    lifecycle.enter(.stopping(StopSchedule(start: time.monotonic(), timeout: timeout)))
    control.wakeup.signal()
  }
  func stop() {
    lifecycle.enter(.forceClosing)
    control.wakeup.signal()
  }
  func requestEviction() { capacity.slots.beginSaturation() }

  // MARK: Budgets

  /// The most bytes that a time slice may read from one connection: its budget, the read that
  /// exceeds it, and a PROXY header.
  var sliceBytesMax: Int {
    worker.context.limits.budget.sliceBytes + BufferPool.blockBytes
      + ProxyHeaderParser.headerBytesMax
  }
  /// The most requests of one connection that a time slice may serve: its budget, and one that was
  /// held before.
  var sliceRequestsMax: Int { worker.context.limits.budget.sliceRequests + 1 }

  // MARK: Counts

  var openConnections: Int { worker.connections.count }
  var held: Int { worker.connections.heldCount }
  var slotsInUse: Int { capacity.slots.inUse }
  var holdsInUse: Int { capacity.holds.inUse }
  var connectionsCounted: Int { capacity.connectionsPerClient.inUse }
  var handshakesCounted: Int { capacity.handshakesPerClient.inUse }
  var deadlines: Int { worker.deadlines.count }

  var countedActive: Int { Int(worker.context.counts.gauges[.connections]) }
  var countedHeld: Int { Int(worker.context.counts.gauges[.heldRequests]) }
  var countedAccepted: Int { sum(worker.context.counts.accepted) }
  var countedClosed: Int { sum(worker.context.counts.closed) }
  var countedRequests: Int {
    var total = sum(worker.context.counts.redirects) + sum(worker.context.counts.otherResponses)
    for counters in worker.context.counts.responses.values { total += sum(counters) }
    return total
  }
  var countedFaults: Int { Int(worker.context.counts.events[.internalError]) }

  private func sum<Label: CaseIterable>(_ counts: Counters<Label>) -> Int {
    Label.allCases.reduce(0) { $0 + Int(counts[$1]) }
  }

  /// Between iterations, every block must be empty and back in the pool. Nil if that is so.
  var bufferFault: String? {
    if !worker.context.buffers.isClean { return "a block in the pool has bytes in it" }
    if worker.context.buffers.blocksLent != 0 {
      return "\(worker.context.buffers.blocksLent) blocks are lent"
    }
    return nil
  }

  /// Describes an open connection, for a message.
  var sampleConnection: String {
    guard let connection = worker.connections.all.first else { return "-" }
    let age = worker.context.now - connection.since
    return "connection \(connection.peer.id) in \(connection.phase), since \(age), "
      + "unsent \(connection.transport.unsentBytes), received \(connection.exchange.input.count), "
      + "queued \(connection.isInRunQueue), answered \(connection.exchange.requests)"
  }

  /// The next iteration would not wait, because an event or a queued connection is ready.
  var isAwake: Bool {
    if worker.hasWork { return true }
    // Events are level-triggered: the worker still gets an event that was returned here.
    guard let eventCount = try? worker.poller.wait(milliseconds: 0) else { return false }
    return eventCount > 0
  }

  /// Bytes have arrived that the worker will read, also from clients that have closed. While it
  /// holds a request, it reads nothing from that client.
  var hasBytesToRead: Bool {
    worker.connections.all.contains {
      if case .holding = $0.phase { return false }
      return Socket.unread($0.transport.fileDescriptor) > 0
    }
  }

  /// A connection is in the queue twice.
  var hasDuplicateInRunQueue: Bool { Set(worker.runQueue).count != worker.runQueue.count }

  // MARK: Connections

  /// Returns the connections that were accepted since the last call.
  func newConnections() -> [ServerSide] {
    let new = worker.connections.all.filter { $0.peer.id > lastID }
    for connection in new { lastID = max(lastID, connection.peer.id) }
    return new.map { ServerSide($0, in: worker.connections, listenerIndex: index(of: $0)) }
  }

  private func index(of connection: Connection) -> Int {
    listeners.firstIndex { $0.socket === connection.opening.service.listener.socket } ?? 0
  }

  /// Compares every connection with the worker's counters and lists. Returns the first difference;
  /// nil if there is none.
  func inconsistency() -> String? {
    let connections = worker.connections.all
    if connections.count != openConnections {
      return "\(connections.count) connections, counted \(openConnections)"
    }
    let counted = connections.count { $0.opening.isConnectionCounted }
    if worker.context.limits.capacity.connectionsPerClient > 0, counted != connectionsCounted {
      return "\(counted) per-client connections, counted \(connectionsCounted)"
    }
    let handshakes = connections.count { $0.opening.isHandshakeCounted }
    if worker.context.limits.capacity.handshakesPerClient > 0, handshakes != handshakesCounted {
      return "\(handshakes) per-client handshakes, counted \(handshakesCounted)"
    }
    if let excess = clientOverLimit(connections) { return excess }
    for connection in connections {
      if let fault = fault(connection) { return "connection \(connection.peer.id) \(fault)" }
    }
    let queued = worker.runQueue.count { worker.connections.find(token: $0) != nil }
    if queued != connections.count(where: \.isInRunQueue) {
      return "the queue does not match the connections marked as queued"
    }
    let queuedHandshakes = connections.filter { $0.phase == .handshakeQueued }
    if queuedHandshakes.count != worker.handshakes.count
      || !queuedHandshakes.allSatisfy({ worker.handshakes.contains($0.slot) })
    {
      return "the handshake queue does not match the connections in that phase"
    }
    for list in ConnectionTable.List.allCases {
      if let inconsistency = inconsistency(of: list, connections) { return inconsistency }
    }
    return nil
  }

  /// Finds a client with more connections than allowed. An IPv4 address is one client, and so is an
  /// IPv6 network of 64 bits.
  private func clientOverLimit(_ connections: [Connection]) -> String? {
    let limit = worker.context.limits.capacity.connectionsPerClient
    guard limit > 0 else { return nil }
    let clients = connections.filter { $0.opening.isConnectionCounted }.map { connection in
      (connection.peer.client.family, connection.peer.client.high)
    }
    for client in clients {
      let count = clients.count { $0 == client }
      if count > limit { return "a client has \(count) connections, at most \(limit)" }
    }
    return nil
  }

  /// The evictable connection that has gone longest without progress; nil unless it is idle.
  var longestIdle: LongestIdle? {
    let evictable: [ConnectionTable.List] = [.idle, .handshaking, .active]
    let oldestOfEachList = evictable.compactMap { listed($0).first }
    let oldest = oldestOfEachList.min { $0.lastProgress < $1.lastProgress }
    guard let oldest, oldest.phase == .readingHead(.idle) else { return nil }
    return LongestIdle(oldest)
  }

  private func listed(_ list: ConnectionTable.List) -> [Connection] {
    worker.connections.tokens(list).compactMap(worker.connections.find(token:))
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
  private func inconsistency(of list: ConnectionTable.List, _ all: [Connection]) -> String? {
    let listed = listed(list)
    let count = all.count { ConnectionTable.list(of: $0) == list }
    if listed.count != count { return "\(count) are \(list), and \(listed.count) are in the list" }
    if listed.contains(where: { ConnectionTable.list(of: $0) != list }) {
      return "a connection in the list \(list) is not \(list)"
    }
    guard list == .idle || list == .held else { return nil }
    for (older, younger) in zip(listed, listed.dropFirst())
    where older.lastProgress > younger.lastProgress {
      return "\(younger.peer.id) is \(list) for longer than \(older.peer.id), but comes after it"
    }
    return nil
  }
}

/// The connection that must be evicted first.
struct LongestIdle {
  private weak var connection: Connection?
  private let since: MonotonicTime
  private let requests: Int
  let address: String

  fileprivate init(_ connection: Connection) {
    self.connection = connection
    since = connection.since
    requests = connection.exchange.requests
    address = connection.peer.address.description
  }

  /// The connection is still idle and has had no request since.
  var isUntouched: Bool {
    guard let connection, case .readingHead(.idle) = connection.phase else { return false }
    return connection.since == since && connection.exchange.requests == requests
  }
}

/// The server's side of one connection. It does not keep the connection alive.
struct ServerSide {
  let id: UInt64
  let peer: String
  let listenerIndex: Int
  private let token: UInt64
  private weak var table: ConnectionTable?
  private var connection: Connection? { table?.find(token: token) }

  fileprivate init(_ connection: Connection, in table: ConnectionTable, listenerIndex: Int) {
    id = connection.peer.id
    peer = connection.peer.address.description
    self.listenerIndex = listenerIndex
    token = connection.token
    self.table = table
  }

  var isOpen: Bool {
    guard let connection else { return false }
    if case .closed = connection.phase { return false }
    return true
  }

  var isLingering: Bool {
    if case .lingering = connection?.phase { true } else { false }
  }

  /// The server has decided on its last response, or the connection is closed.
  var isEnding: Bool {
    switch connection?.phase {
    case .lingering, .closed, .writingResponse(then: .linger), .writingResponse(then: .close): true
    default: false
    }
  }

  /// The server's socket; nil if it is closed.
  var descriptor: Int32? { isOpen ? connection?.transport.fileDescriptor : nil }
  /// How many bytes the server has read from the socket; nil if it is closed.
  var bytesRead: Int? { descriptor.map(Socket.bytesRead) }
  var requests: Int { connection?.exchange.requests ?? 0 }
  var phase: String { connection.map { "\($0.phase)" } ?? "gone" }
}
