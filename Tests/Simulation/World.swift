import Frontend
import Glibc
import ProxyProtocol
import Redirect
import Sys
import TLS
import Telemetry
import TestSupport

/// A worker with its listeners, the clients of a script, and a clock, all on one thread.
final class World {
  let settings: Settings
  let fixtures: TLSFixtures
  let clock = ManualClock()
  let cell: ActiveNodeCell
  let probe: WorkerProbe
  let recorder = CloseRecorder()
  let stores: [Target: Published<TLSContext>]
  private let listeners: [Target: Listener]
  private var poller: Poller

  /// The clients that scripts address by number.
  var slots = [Client?](repeating: nil, count: 256)
  /// Clients that were connected in bulk. Scripts cannot address them.
  var burstClients: [Client] = []
  /// Clients that may still receive something, by socket address and by the server's connection
  /// number.
  private var byAddress: [Address: Client] = [:]
  private var byID: [UInt64: Client] = [:]
  private var bySerial: [Int: Client] = [:]
  /// How many connections were started.
  private(set) var connectionCount = 0
  var tickets: [Ticket] = []

  /// All publications in order; nil stands for no active node.
  private(set) var nodes: [UInt8?] = [nil]
  /// How many iterations the loop has run since the last publication.
  private var iterationsSincePublication = 0
  private var lastIterationTime = MonotonicTime(nanoseconds: 0)
  private(set) var closed = 0
  private(set) var iterations = 0
  /// How many more iterations descriptors stay exhausted.
  var exhaustedIterationsLeft = 0
  var isDraining = false
  /// A new connection may have waited for a slot, here or at another worker.
  lazy var mayBeSaturated = settings.connectionsMax <= 40
  /// Clients with enough in flight to exceed a time slice's budget, which is checked for them.
  private(set) var busy: [Int: Client] = [:]
  /// Clients with bytes that the kernel or a gate does not let pass yet.
  private var waiting: [Int: Client] = [:]
  var bytesMoved = 0
  /// For how many iterations the worker has been awake without progress, and `progress` at that
  /// time.
  var idleIterations = 0
  var lastProgress = 0

  var scratch = [UInt8](repeating: 0, count: 65_536)
  var plaintext = [UInt8](repeating: 0, count: 16_384)

  /// The index of the latest publication.
  var generation: Int { nodes.count - 1 }
  var all: [Client] { slots.compactMap { $0 } + burstClients }

  init(_ settings: Settings, _ fixtures: TLSFixtures) throws {
    self.settings = settings
    self.fixtures = fixtures
    cell = ActiveNodeCell(status: DiscoveryStatus(source: .probe), time: clock.source)
    let first = settings.hasLongChain ? fixtures.longChain : fixtures.shortChain
    let mutualTLS =
      settings.requiresClientCertificates
      ? fixtures.requiredClientAuth : fixtures.optionalClientAuth
    let store = Published<TLSContext>(first)
    stores = [
      .encrypted: store, .proxiedEncrypted: store, .mutualTLS: Published<TLSContext>(mutualTLS),
    ]
    var listeners: [Target: Listener] = [:]
    for target in Target.allCases {
      listeners[target] = try Self.listen(
        target, stores[target], settings: settings, cell: cell, time: clock.source)
    }
    self.listeners = listeners
    poller = try Poller()
    let configuration = try FrontendConfiguration(
      listeners: Target.allCases.compactMap { listeners[$0] }, workers: 1, limits: settings.limits,
      accessLog: settings.logsAccess ? .withPath : .off, log: recorder.log,
      logWriter: LogWriter(descriptor: 2, style: .plain))
    probe = try WorkerProbe(configuration, clock)
    cell.observe(probe.announce)
    if let node = settings.firstNode { publish(node) }
  }

  deinit {
    for client in all { client.close() }
  }

  private static func listen(
    _ target: Target, _ store: Published<TLSContext>?, settings: Settings, cell: ActiveNodeCell,
    time: TimeSource
  ) throws -> Listener {
    let socket = try ListeningSocket(
      binding: SocketAddress(ipv4: 0x7F00_0001, port: 0), dualStack: false, backlog: 4096)
    let sources = AddressBlock("127.0.0.0/8").map { [$0] } ?? []
    let listener = Listener(
      name: target == .admin ? .admin : .public, socket: socket,
      security: store.map { .tls($0) } ?? .plain,
      proxyProtocol: target.isProxied ? ProxyPolicy(mode: .any, sources: sources) : .off
    ) {
      if target == .admin { return EchoResponder() }
      let redirects = RedirectSettings(
        version: "0", sourceURL: "https://source.example", consulHostPort: nil,
        healthGrace: .seconds(settings.healthGraceSeconds),
        hold: .exactly(.seconds(settings.holdSeconds)))
      return RedirectResponder(cell: cell, settings: redirects, time: time)
    }
    WorkerProbe.setBuffers(of: listener, settings)
    return listener
  }

  // MARK: Discovery

  func publish(_ number: UInt8?) {
    let node = number.flatMap { number in
      RedirectTarget(scheme: .https, host: "node-\(number).example", port: 8200).map {
        ActiveNode(target: $0, name: "node-\(number)")
      }
    }
    let hasChanged = cell.publish(node)
    guard hasChanged else { return }
    nodes.append(number)
    iterationsSincePublication = 0
  }

  // MARK: Clients

  /// Connects a new client; nil if there is no descriptor for it.
  func connect(_ options: ConnectOptions) throws(Violation) -> Client? {
    // A draining worker has closed its listeners, and other processes may use their ports.
    guard let listener = listeners[options.target], !probe.isDraining else { return nil }
    let ticket = options.resumes ? tickets.last : nil
    guard
      let client = Client(
        serial: connectionCount, options: options, port: listener.socket.address.port,
        ticket: ticket,
        world: self)
    else { return nil }
    connectionCount += 1
    byAddress[Address(client)] = client
    try? poller.add(
      client.descriptor, options.gate.contains(.reading) ? [] : .read,
      token: UInt64(client.serial))
    bySerial[client.serial] = client
    try pump(client)
    return client
  }

  /// Sends what the client can send now, and remembers the client if something is left.
  func pump(_ client: Client) throws(Violation) {
    try client.pump(self)
    if client.hasSomethingToSend, client.isOpen {
      waiting[client.serial] = client
    } else if !waiting.isEmpty {
      waiting[client.serial] = nil
    }
  }

  func setReading(_ client: Client) {
    if client.gate.contains(.reading) { client.checker.hasPausedReading = true }
    guard client.isOpen, client.end == nil else { return }
    try? poller.modify(
      client.descriptor, client.gate.contains(.reading) ? [] : .read, token: UInt64(client.serial))
  }

  func keepTicket(of client: Client) {
    guard tickets.count < 8, client.checker.answered == 1, let session = client.session,
      let ticket = session.ticket()
    else { return }
    tickets.append(ticket)
  }

  func noteTraffic(_ client: Client, bytes: Int) {
    bytesMoved += bytes
    client.bytesInFlight += bytes
    let hasManyBytes = client.bytesInFlight > 24 * 1024
    let hasManyRequests = client.checker.outstanding > 48
    if hasManyBytes || hasManyRequests { busy[client.serial] = client }
  }

  /// Forgets a client whose socket is closed.
  func forget(_ client: Client) {
    bySerial[client.serial] = nil
    waiting[client.serial] = nil
    busy[client.serial] = nil
    let address = Address(client)
    if client.closeReason != nil, byAddress[address] === client { byAddress[address] = nil }
  }

  // MARK: The loop

  /// Runs an iteration of the worker's loop, then lets the clients receive and send.
  func iterate() throws(Violation) {
    iterations += 1
    if exhaustedIterationsLeft > 0 {
      exhaustedIterationsLeft -= 1
      if exhaustedIterationsLeft == 0 { Descriptors.restoreLimit() }
    }
    let budgets = busy.values.compactMap { BudgetSnapshot($0) }
    let wasDraining = probe.isDraining
    for budget in budgets { budget.client.checker.busyUntil = iterations + 1 }
    let longestIdle = probe.longestIdle
    do { try probe.iterate() } catch {
      throw Violation("the worker's loop never fails", "\(error)")
    }
    iterationsSincePublication += 1
    matchNewConnections()
    try checkClosedConnections(longestIdle)
    // A connection gets an extra time slice when a drain begins, and when its deadline expires.
    var slices = 1
    if probe.isDraining != wasDraining { slices += 1 }
    if clock.now.monotonic != lastIterationTime { slices += 1 }
    lastIterationTime = clock.now.monotonic
    for budget in budgets {
      try budget.check(probe, slices: slices)
      updateBusyState(of: budget.client)
    }
    // The poller returns at most 128 events at once, so the wakeup may come in a later iteration.
    let wakeupDelayMax = 1 + probe.openConnections / 64
    try checkCounts(hasSeenPublication: iterationsSincePublication > wakeupDelayMax)
    if iterations % 32 == 0 { try checkConnections() }
    try pollClients()
    try checkSleep()
  }

  /// A client is busy until the server has read all its bytes, or the connection is closed.
  private func updateBusyState(of client: Client) {
    if let backlog = client.backlog {
      guard backlog == 0 else { return }
      client.bytesInFlight = 0
    }
    busy[client.serial] = nil
  }

  /// Matches newly accepted connections with their clients.
  private func matchNewConnections() {
    for side in probe.newConnections() {
      let target = Target.allCases[side.listenerIndex]
      guard let client = byAddress[Address(text: side.peer, target: target)] else { continue }
      client.connection = side
      byID[side.id] = client
    }
  }

  private func checkClosedConnections(_ longestIdle: LongestIdle?) throws(Violation) {
    for close in recorder.takeCloses() {
      closed += 1
      let matched = byID.removeValue(forKey: close.connection)
      guard let client = matched ?? unmatchedClient(close.client) else { continue }
      if let earlier = client.closeReason {
        throw Violation(
          "a connection is closed once, for one reason",
          "\(client.address) was closed with reason \(earlier), then with \(close.reason)")
      }
      client.closeReason = close.reason
      client.requestsAnswered = close.requests
      client.checker.noteClosed()
      try checkClose(client, close, longestIdle)
      if !client.isOpen { forget(client) }
    }
  }

  /// The client of a connection that was accepted and closed in one iteration; nil if the address
  /// is ambiguous.
  private func unmatchedClient(_ address: String) -> Client? {
    let candidates = Target.allCases.compactMap { byAddress[Address(text: address, target: $0)] }
      .filter { $0.connection == nil && $0.closeReason == nil }
    return candidates.count == 1 ? candidates.first : nil
  }

  /// Lets every client read what has arrived, and send what it could not send before.
  private func pollClients() throws(Violation) {
    while true {
      guard let count = try? poller.wait(milliseconds: 0) else { return }
      for index in 0..<count {
        let event = poller.event(index)
        guard let client = bySerial[Int(event.token)] else { continue }
        try client.receive(self)
        try pump(client)
        if client.end != nil { try? poller.remove(client.descriptor) }
      }
      if count < 128 { break }
    }
    for client in Array(waiting.values) { try pump(client) }
  }
}

/// The client's address and the listener of a connection. One port may be connected to several
/// listeners.
private struct Address: Hashable {
  let text: String
  let target: Target

  init(text: String, target: Target) {
    self.text = text
    self.target = target
  }

  init(_ client: Client) {
    self.init(text: client.address, target: client.options.target)
  }
}
