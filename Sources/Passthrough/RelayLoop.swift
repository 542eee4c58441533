import Redirect
import Sys
import Telemetry

/// An event loop on its own thread: it accepts connections, and passes events and timers to them.
final class RelayLoop {
  private static let wakeupToken = UInt64.max
  private static let listenerToken = UInt64.max - 1
  /// The most connections accepted in one iteration.
  private static let acceptsMax = 64
  /// How long new connections wait in the kernel's backlog before it tries again to get a slot.
  private static let backOff = Duration.milliseconds(20)

  let context: RelayContext
  private let shared: PassthroughState
  private let control: RelayControl
  private let time: TimeSource
  private let poller: Poller
  private let deadlines: DeadlineQueue
  /// By slot. A slot is reused only in a later iteration, so no event reaches the wrong connection.
  private var relays: [(relay: Relay, state: RelayCounts.State?)?] = []
  private var freeSlots: [Int] = []
  private var closedSlots: [Int] = []
  private var expired: [Int] = []
  private var stage = PassthroughState.Stage.running
  private var isAccepting = false
  private var resumeAt: MonotonicTime?

  init(_ shared: PassthroughState, control: RelayControl, time: TimeSource = .system)
    throws(SystemError)
  {
    self.shared = shared
    self.control = control
    self.time = time
    context = RelayContext(
      shared.settings, limits: shared.limits, counts: control.counts, log: shared.log,
      accessLog: shared.accessLog, now: time.monotonic())
    (context.route, context.destination) = (shared.cell.route, shared.cell.destination.load())
    deadlines = DeadlineQueue(now: context.now)
    poller = try Poller()
    try poller.add(control.wakeup.fileDescriptor, .read, token: Self.wakeupToken)
    try startAccepting()
  }

  var count: Int { relays.count - freeSlots.count - closedSlots.count }
  var isFinished: Bool { stage >= .stopping && count == 0 }

  /// Runs until it has been stopped and its last connection is closed.
  func run() throws(SystemError) {
    while !isFinished {
      let sleep = deadlines.sleepMilliseconds(now: context.now)
      let pause = resumeAt.map { ($0 - context.now).pollMilliseconds }
      try iterate(waiting: pause.map { sleep < 0 ? $0 : min(sleep, $0) } ?? sleep)
    }
  }

  func iterate(waiting milliseconds: Int32) throws(SystemError) {
    let events = try poller.wait(milliseconds: milliseconds)
    context.now = time.monotonic()
    for index in 0..<events {
      let event = poller.event(index)
      switch event.token {
      case Self.wakeupToken: wake()
      case Self.listenerToken: if isAccepting { accept(count: Self.acceptsMax) }
      default:
        with(Int(event.token >> 1)) { $0.handle(event, on: event.token & 1 == 0 ? .client : .node) }
      }
    }
    deadlines.expire(now: context.now, into: &expired)
    for slot in expired { with(slot) { $0.expire() } }
    expired.removeAll(keepingCapacity: true)
    if let resumeAt, resumeAt <= context.now {
      do { try startAccepting() } catch { pause(after: error) }
    }
    freeSlots += closedSlots
    closedSlots.removeAll(keepingCapacity: true)
  }

  /// Adopts a new route or stage.
  private func wake() {
    control.wakeup.clear()
    control.heartbeat.beat()
    let (route, sealed) = (shared.cell.route, shared.cell.sealedNodes)
    let destination = shared.cell.destination.load()
    if (route, sealed, destination) != (context.route, context.sealedNodes, context.destination) {
      (context.route, context.sealedNodes, context.destination) = (route, sealed, destination)
      forAll { $0.routeChanged() }
    }
    let old = exchange(&stage, with: shared.stage)
    guard stage != old else { return }
    if stage >= .stopping, !exchange(&context.isStopping, with: true) { stopAccepting() }
    // Connections that are accepted during a drain are left alone until the stop.
    forAll { [stage] in
      if stage == .forceClosing { $0.close(.shutdownTimeout, resets: true) }
      $0.setDraining(stage != .running)
    }
  }

  // MARK: Accepting

  private func startAccepting() throws(SystemError) {
    for listener in shared.listeners {
      try? poller.remove(listener.fileDescriptor)
      try poller.add(listener.fileDescriptor, [.read, .exclusive], token: Self.listenerToken)
    }
    (isAccepting, resumeAt) = (true, nil)
  }

  private func pause(after error: SystemError? = nil) {
    if let error { context.acceptFailed(error) }
    // This fails only for a listener that is not registered.
    for listener in shared.listeners { try? poller.remove(listener.fileDescriptor) }
    (isAccepting, resumeAt) = (false, context.now + Self.backOff)
  }

  /// Closing a listener resets the connections in its backlog, so those are accepted first. A socket
  /// of systemd's keeps its backlog for the next process.
  private func stopAccepting() {
    if shared.listeners.contains(where: { !$0.isSocketActivated }) { accept(count: .max) }
    pause()
    resumeAt = nil
    shared.loopStoppedAccepting()
  }

  private func accept(count: Int) {
    for listener in shared.listeners {
      for _ in 0..<min(count, max(1, listener.connectionsWaiting)) {
        guard shared.acquireSlot() else { return pause() }
        switch listener.accept() {
        case .connection(let socket, let address): open(socket, from: address)
        case .none: shared.releaseSlot()
        case .aborted: shared.releaseSlot()
        case .failed(let error):
          shared.releaseSlot()
          return pause(after: error)
        }
      }
    }
  }

  // MARK: Connections

  private func open(_ socket: consuming StreamSocket, from address: SocketAddress) {
    context.counts.events.add(.accepted)
    let slot = freeSlots.popLast() ?? relays.count
    if slot == relays.count { relays.append(nil) }
    relays[slot] = (Relay(socket, from: address, context), nil)
    with(slot) { _ in }
  }

  private func forAll(_ body: (Relay) -> Void) {
    for slot in relays.indices { with(slot, body) }
  }

  /// Every call into a connection goes through here, which then brings the poller, the deadline and
  /// the gauges in line with its state.
  private func with(_ slot: Int, _ body: (Relay) -> Void) {
    guard let (relay, counted) = relays[slot] else { return }
    body(relay)
    var state = relay.countedState
    if state != nil {
      do {
        let (interests, token) = (relay.interests, UInt64(slot) << 1)
        try relay.client.poll(for: interests.client, with: poller, token: token)
        try relay.node?.poll(for: interests.node, with: poller, token: token | 1)
        deadlines.set(slot, at: relay.deadline)
      } catch {
        relay.close(.internalError, resets: true)
        state = nil
      }
    }
    if state != counted {
      if let counted { context.counts.open.add(counted, -1) }
      if let state { context.counts.open.add(state) }
      relays[slot]?.state = state
    }
    guard state == nil else { return }
    relays[slot] = nil
    deadlines.clear(slot)
    closedSlots.append(slot)
    shared.releaseSlot()
  }
}

extension Relay {
  /// Nil once it is closed.
  fileprivate var countedState: RelayCounts.State? {
    switch phase {
    case .proxyHeader, .connecting: .connecting
    case .held: .held
    case .relaying: .relaying
    case .closed: nil
    }
  }
}
