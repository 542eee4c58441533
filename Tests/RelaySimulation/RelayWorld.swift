package import Passthrough
package import Redirect
import Serving
package import Sys
import Telemetry
import TestSupport

/// A broken invariant.
package struct RelayViolation: Error, CustomStringConvertible {
  /// Always in the same words.
  package let invariant: String
  /// What broke it this time.
  package let detail: String

  init(_ invariant: String, _ detail: String) {
    self.invariant = invariant
    self.detail = detail
  }

  package var description: String { "\(invariant): \(detail)" }
}

/// The passthrough port between clients and nodes, on one thread, with real sockets and a fake clock.
/// Each action runs until nothing moves any more, and throws if an invariant is broken meanwhile.
package final class RelayWorld {
  package static let shutdownTimeout = Duration.seconds(20)
  /// The most that time moves at once.
  private static let timeStep = Duration.milliseconds(250)

  package private(set) var nodes: [RelayNode] = []
  package private(set) var clients: [RelayClient] = []
  let settings: PassthroughSettings
  private(set) var stop: StopSchedule?
  private(set) var active: RelayNode?
  /// The kernel may complete a connect only in the next action.
  private var previouslyActive: RelayNode?
  private let clock = ManualClock()
  private let cell: ActiveNodeCell
  private let listener: ListeningSocket
  private let server: PassthroughServer
  private let loop: RelayLoop

  /// It starts with three nodes, of which none is active.
  package init(
    slots: Int = 16, holds: Int = 8, change: (inout PassthroughSettings) -> Void = { _ in }
  ) throws {
    var settings = PassthroughSettings()
    settings.setBudget(connections: 2 * slots, spareBytes: 0)
    settings.idleTimeout = .seconds(90)
    change(&settings)
    self.settings = settings
    let time = clock.source
    cell = ActiveNodeCell(status: DiscoveryStatus(source: .probe), time: time)
    listener = try ListeningSocket(binding: .unusedLoopback(), dualStack: false, backlog: 128)
    let redirects = try LoopGroup(
      "public", sockets: [], loops: 1, slots: 2 * slots, lifecycle: Lifecycle(log: .silent),
      log: .silent)
    server = try PassthroughServer(
      settings, listeners: [listener], beside: redirects,
      limits: SharedLimits(holds: Semaphore(holds), connectionsPerClient: PerClientSemaphore(1000)),
      cell: cell, log: .silent, accessLog: LogWriter(descriptor: 2, style: .plain))
    cell.observe(server.clientLoops.announce)
    loop = try server.makeLoop(0, time: time)
    nodes = try (0..<3).map { _ in try RelayNode() }
  }

  package var now: MonotonicTime { clock.now.monotonic }
  package var hasStopped: Bool { loop.isFinished }
  package var resourcesInUse: [String: Int] { server.resourcesInUse.filter { $0.value != 0 } }

  /// `passthrough_connections_closed_total`, by reason, without zeros.
  package var closes: [String: Int] {
    let family = server.metrics.first { $0.name == "passthrough_connections_closed_total" }
    let counts = (family?.samples ?? []).map { ($0.labels[0].value, Int($0.value)) }
    return Dictionary(uniqueKeysWithValues: counts.filter { $0.1 > 0 })
  }

  /// `passthrough_holds_total`.
  package var holds: Int {
    Int(server.metrics.first { $0.name == "passthrough_holds_total" }?.samples[0].value ?? 0)
  }

  // MARK: Actions

  package func connect(isTLS: Bool = false) throws -> RelayClient {
    let socket = try StreamSocket(connectingTo: listener.address)
    let client = RelayClient(number: clients.count, isTLS: isTLS, socket)
    clients.append(client)
    try settle()
    return client
  }

  /// The node responds `delay` after it has got the request. The client must be served.
  package func request(
    by client: RelayClient, bytes: Int = 100, responseBytes: Int = 100, delay: Duration = .zero
  ) throws {
    client.wire.queued += max(bytes, Wire.headerLength)
    client.request = RelayClient.Request(
      end: client.wire.queued, responseEnd: client.wire.received + responseBytes, delay: delay,
      sentAt: now)
    try settle()
  }

  /// Sends these bytes at the start of the client's stream, or after those that it has sent so.
  package func begin(_ client: RelayClient, with bytes: some Sequence<UInt8>) throws {
    client.opening += bytes
    client.wire.queued = client.opening.count
    try settle()
  }

  /// Connects, and sends a request.
  package func call(isTLS: Bool = false, delay: Duration = .zero) throws -> RelayClient {
    let client = try connect(isTLS: isTLS)
    try request(by: client, delay: delay)
    return client
  }

  package func close(_ client: RelayClient, resets: Bool = false) throws {
    client.wire.close(resets: resets)
    try settle()
  }

  /// Discovery publishes this node, and the `state` of each one.
  package func publish(_ node: RelayNode?) throws {
    node?.state = .active
    active = node
    var status = DiscoveryStatus(source: .probe)
    status.nodes = nodes.map {
      NodeReport(name: $0.identity.name, address: $0.identity.target.authority, state: $0.state)
    }
    cell.report(status)
    cell.publish(node?.identity, route: node?.route, lastActive: now)
    for each in nodes where node != nil {
      for connection in each.connections {
        // A relay that is closing already does not take its node back.
        if each === node, connection.client?.isDisconnected == true { continue }
        connection.supersededAt = each === node ? nil : connection.supersededAt ?? now
        connection.client?.supersededAt = connection.supersededAt
      }
    }
    try settle()
  }

  /// One target has the addresses of all these nodes, of which the first is the right one.
  package func publish(_ target: RelayNode, at nodes: [RelayNode]) throws {
    active = nodes[0]
    let route = Route(to: target.identity.target, at: nodes.map(\.listener.address))
    cell.publish(target.identity, route: route, lastActive: now)
    try settle()
  }

  package func setSuspicion(_ suspicion: Suspicion) throws {
    _ = cell.setSuspicion(suspicion)
    try settle()
  }

  package func addNode() throws { nodes.append(try RelayNode()) }

  /// As the supervisor does after its drain.
  package func beginStop() throws {
    guard stop == nil else { return }
    let schedule = StopSchedule(start: now, timeout: Self.shutdownTimeout)
    stop = schedule
    try enter(.finishingRelays(schedule))
  }

  package func advance(by duration: Duration) throws {
    let end = now + duration
    while now < end {
      clock.advance(by: min(end - now, Self.timeStep))
      try settle()
      if let stop, now >= stop.deadline { try enter(.forceClosing) }
    }
  }

  private func enter(_ stage: Lifecycle.Stage) throws {
    server.clientLoops.lifecycle.enter(stage)
    server.clientLoops.wake()
    try settle()
  }

  // MARK: Running

  private func settle() throws {
    for _ in 0..<10_000 {
      var hasMoved = false
      for client in clients where try exchange(client) { hasMoved = true }
      for node in nodes where try exchange(node) { hasMoved = true }
      if !loop.isFinished, try loop.iterate(waits: false) > 0 { hasMoved = true }
      if hasMoved { continue }
      previouslyActive = active
      return try checkDeadlines()
    }
    throw RelayViolation("the loop comes to rest", "it still has events")
  }

  private func exchange(_ client: RelayClient) throws -> Bool {
    let hasSent = client.wire.send(client.requestByte)
    guard client.isReading, let (offset, bytes) = client.wire.receive() else { return hasSent }
    try checkOrder(
      bytes, at: offset, client.responseByte, "the response to client \(client.number)")
    if !bytes.isEmpty { client.lastResponseAt = now }
    return true
  }

  private func exchange(_ node: RelayNode) throws -> Bool {
    var hasMoved = false
    while node.isListening, case .connection(let socket, _) = node.listener.accept() {
      guard node === active || node === previouslyActive else {
        throw RelayViolation("only the active node is dialled", "\(node.identity.name) was")
      }
      node.connections.append(RelayNode.Connection(socket))
      hasMoved = true
    }
    if node.isFrozen { return hasMoved }
    for connection in node.connections where try exchange(connection, at: node) { hasMoved = true }
    node.connections.removeAll { !$0.wire.isOpen }
    return hasMoved
  }

  private func exchange(_ connection: RelayNode.Connection, at node: RelayNode) throws -> Bool {
    let wire = connection.wire
    let arrival = wire.receive()
    if let (offset, bytes) = arrival {
      try identify(connection, by: bytes, at: node)
      if let client = connection.client {
        try checkOrder(
          bytes, at: offset, client.requestByte, "the request of client \(client.number)")
      }
    }
    if wire.hasEnded {
      wire.close(resets: false)
      return true
    }
    guard let client = connection.client, var request = client.request else {
      return arrival != nil
    }
    if wire.received >= request.end, !request.isAnswered {
      let receivedAt = request.receivedAt ?? now
      request.receivedAt = receivedAt
      request.isAnswered = now >= receivedAt + request.delay
      if request.isAnswered { wire.queued = request.responseEnd }
      client.request = request
    }
    return wire.send(client.responseByte) || arrival != nil
  }

  private func identify(_ connection: RelayNode.Connection, by bytes: [UInt8], at node: RelayNode)
    throws
  {
    guard connection.client == nil else { return }
    connection.header += bytes.prefix(Wire.headerLength)
    guard connection.header.count >= Wire.headerLength else { return }
    let opened = clients.first { $0.opening.starts(with: connection.header) }
    let number = opened?.number ?? Int(connection.header[1]) | Int(connection.header[2]) << 8
    guard number < clients.count, clients[number].node == nil else {
      throw RelayViolation(Self.inOrderAndOnce, "a second connection begins as client \(number)")
    }
    connection.client = clients[number]
    clients[number].node = node
    clients[number].supersededAt = connection.supersededAt
  }
}
