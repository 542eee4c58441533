import Redirect
import Serving
import Synchronization
package import Sys
import Telemetry

/// An event loop on its own thread: it passes events and timers to its connections.
package final class RelayLoop: ConnectionSink {
  private static let wakeupToken = UInt64.max

  private let context: RelayContext
  private let time: TimeSource
  private let group: LoopGroup
  private let control: LoopControl
  private let poller: Poller
  private let acceptor: Acceptor
  private let deadlines: DeadlineQueue
  /// The relays, indexed by connection slot. A closed relay's slot is reused only in a later
  /// iteration, because this iteration may still have events for the closed relay.
  private var relays: [(relay: Relay, state: RelayCounts.State?)?] = []
  private var freeSlots: [Int] = []
  private var closedSlots: [Int] = []
  /// Empty between iterations. It is a property so that its storage is reused.
  private var expiredSlots: [Int] = []
  /// The slots of the quiet relays, beginning with the relay that has been quiet longest.
  private var idle = SlotLists(lists: 1)

  init(_ group: LoopGroup, index: Int, _ shared: RelayState, counts: RelayCounts, time: TimeSource)
    throws(SystemError)
  {
    self.time = time
    self.group = group
    control = group.controls[index]
    context = RelayContext(
      shared, counts: counts, outcomes: control.outcomes, now: time.monotonic())
    deadlines = DeadlineQueue(now: context.now)
    poller = try Poller()
    try poller.add(control.wakeup.fileDescriptor, .read, token: Self.wakeupToken)
    acceptor = try Acceptor(group, control: control, poller: poller, batch: 64)
  }

  package var now: MonotonicTime { context.now }

  package var isFinished: Bool { acceptor.isStopped && relays.count == freeSlots.count }

  func run() throws(SystemError) {
    while !isFinished { try iterate(waits: true) }
  }

  /// Handles the events that have come, and the timers that are due.
  ///
  /// - Parameter waits: false in a simulation, whose clock does not advance while the loop sleeps.
  /// - Returns: the number of events and expired deadlines.
  @discardableResult
  package func iterate(waits: Bool) throws(SystemError) -> Int {
    let sleep = waits ? acceptor.sleepMilliseconds(deadlines, now: now) : 0
    let events = try poller.wait(milliseconds: sleep)
    context.now = time.monotonic()
    for index in 0..<events {
      let event = poller.event(index)
      if event.token == Self.wakeupToken {
        wake()
      } else if let listener = Acceptor.listenerIndex(of: event.token) {
        acceptor.accept(from: listener, into: self)
      } else {
        with(Int(event.token >> 1)) {
          $0.handle(event, on: event.token & 1 == 0 ? .client : .node)
        }
      }
    }
    deadlines.expire(now: now, into: &expiredSlots)
    defer { expiredSlots.removeAll(keepingCapacity: true) }
    for slot in expiredSlots { with(slot) { $0.expire() } }
    if context.stop != nil { stopAcceptingIfDrained() }
    acceptor.runTimers(into: self)
    freeSlots += closedSlots
    closedSlots.removeAll(keepingCapacity: true)
    return events + expiredSlots.count
  }

  private func wake() {
    if control.acknowledge() {
      context.routes = context.shared.cell.routes
      for slot in relays.indices { with(slot) { $0.routesChanged() } }
    }
    acceptor.relieveSaturation(into: self)
    switch group.lifecycle.stage {
    case .running, .draining, .preparingRestart: break
    case .finishingRelays(let schedule), .restarting(let schedule, _), .stopping(let schedule):
      beginStop(schedule)
    case .forceClosing:
      acceptor.stop(isForced: true, into: self)
      for slot in relays.indices { with(slot) { $0.forceClose() } }
    }
  }

  private func beginStop(_ schedule: StopSchedule) {
    guard context.stop == nil else { return }
    context.stop = schedule
    // If systemd owns the sockets, stop accepting early: new clients can wait in the backlog for
    // the next process. Other sockets close when accepting stops, and the kernel then refuses new
    // clients. So accept on those sockets until the stop's last second.
    let keepsBacklog = group.sockets.allSatisfy(\.isSocketActivated)
    acceptor.stop(at: keepsBacklog ? schedule.acceptEnd : schedule.lastSecond)
    for slot in relays.indices { with(slot) { $0.beginStop() } }
  }

  /// During a stop, stops accepting once no relay is open. An open relay keeps this process from
  /// exiting, so meanwhile the process may as well serve new clients rather than leave them waiting
  /// in the backlog.
  private func stopAcceptingIfDrained() {
    let shared = context.shared
    if !shared.hasDrained.load(ordering: .acquiring) {
      guard group.slots.inUse == 0 else { return }
      shared.hasDrained.store(true, ordering: .releasing)
      group.wake()
    }
    acceptor.stop(at: now)
  }

  package func open(_ socket: consuming StreamSocket, from address: SocketAddress, listener: Int) {
    context.counts.events.add(.accepted)
    let slot = freeSlots.popLast() ?? relays.count
    if slot == relays.count { relays.append(nil) }
    relays[slot] = (Relay(socket, from: address, context), nil)
    with(slot) { _ in }
  }

  package func evict() -> Bool {
    // Skip a relay with unread input: a request is waiting in the kernel, so the relay is not idle.
    let candidates = idle.slots(0).prefix(16).filter {
      now - idle.time(of: $0) >= StopSchedule.backlogWaitMax
    }
    guard let slot = candidates.first(where: { relays[$0]?.relay.hasInput == false }) else {
      return false
    }
    with(slot) { $0.close(.evicted) }
    return true
  }

  /// Runs `body` on a relay, and then updates the poller, the deadline and the gauges from the
  /// relay's state. Every change to a relay must go through here.
  private func with(_ slot: Int, _ body: (Relay) -> Void) {
    guard let (relay, counted) = relays[slot] else { return }
    body(relay)
    if relay.countedState != nil {
      do {
        let token = UInt64(slot) << 1
        try relay.client.poll(for: relay.interest(of: .client), with: poller, token: token)
        try relay.node?.poll(for: relay.interest(of: .node), with: poller, token: token | 1)
        deadlines.set(slot, at: relay.deadline)
      } catch {
        relay.close(.internalError, resets: true)
      }
    }
    if let since = relay.quietSince {
      if idle.list(of: slot) == nil || idle.time(of: slot) != since {
        idle.move(slot, to: 0, time: since)
      }
    } else {
      idle.remove(slot)
    }
    let state = relay.countedState
    if state != counted {
      if let counted { context.counts.open.add(counted, -1) }
      if let state { context.counts.open.add(state) }
      relays[slot]?.state = state
    }
    guard state == nil else { return }
    relays[slot] = nil
    deadlines.clear(slot)
    closedSlots.append(slot)
    acceptor.connectionClosed()
  }
}
