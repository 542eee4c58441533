import Sys

// What a worker does when a new connection waits and every place is taken.

/// What a worker remembers while places are short.
struct Shortage {
  /// How many more active connections may end for new ones, and until when that holds.
  fileprivate var endings = (left: 0, until: MonotonicTime.zero)
  /// How many connections were closed because their clients did not go on, and until when more are
  /// added to them.
  fileprivate var stalls = (count: 0, until: MonotonicTime.zero)
  /// Until this time, places count as blocked: they do not come free by themselves.
  fileprivate var blockedUntil = MonotonicTime.zero
}

extension Worker {
  /// Closes a connection to make room: the one on which nothing has happened for longest.
  ///
  /// A handshake, a request or an answer that is under way is safe for `firstRequestTime`, but see
  /// `closeNewest`. Handshakes that wait for their turn go first in an `Overload`, and stay in a
  /// burst, unless health checks would have to wait in the kernel for them.
  ///
  /// - Returns: false where there is none yet. New connections wait in the kernel meanwhile.
  func makeRoom() -> Bool {
    if limits.oldestGivesWay { return closeOldest() }
    if closeWaiting(where: isFirstToGo) { return true }
    while let idle = connections.first(.idle), idle.hasJustSent {
      // Its next request has arrived, and gets its turn after the others.
      idle.enter(.readingHead(.begun), since: now, self)
      idle.setDeadline(self)
      resumeLater(idle)
    }
    let lists = isInBurst ? SlotLists.List.unfinishedButWaiting : SlotLists.List.unfinished
    let unfinished = lists.compactMap { connections.first($0) }
      .filter { now - $0.stillSince >= limits.firstRequestTime && !$0.hasJustSent }
    let idle = [connections.first(.idle)].compactMap(\.self).filter(mayLose(idle:))
    let all = unfinished + idle
    guard let stillest = all.min(by: { $0.stillSince < $1.stillSince }) else {
      return closeWaiting { _ in mustCloseForChecks } || closeNewest()
    }
    if stillest.list != .idle, !stillest.phase.isWaitingForTurn { noteStall() }
    stillest.giveWay(self)
    return true
  }

  /// Clients that are at work keep their places. They would come back into the crowd, and only let
  /// one more wait here and not in the kernel. But the crowd needs a quarter of the places.
  private var hasCrowdEnoughRoom: Bool {
    let opening = [.silent, .waiting, .begun].reduce(0) { $0 + connections.count($1) }
    return handshakes.isCrowded && 4 * opening >= admission.placesForEachWorker
  }

  private func mayLose(idle connection: Connection) -> Bool {
    let time = now - connection.stillSince
    if hasCrowdEnoughRoom { return time >= Overload.shortageMax }
    // Its last answers may still be in the kernel, which would discard them.
    return time >= limits.firstRequestTime || connection.transport.isOnItsWay
  }

  /// Places are blocked if half of them were taken from stalled clients within twice their time.
  private func noteStall() {
    let end = now + limits.firstRequestTime * 2
    if now >= shortage.stalls.until { shortage.stalls = (0, end) }
    shortage.stalls.count += 1
    if 2 * shortage.stalls.count >= admission.placesForEachWorker { shortage.blockedUntil = end }
  }

  /// Closes the newest connection of a client that opens many, if places are blocked and more
  /// connections wait than there are places, or nearly more than the backlog. The kernel's queue
  /// cannot be reordered, and would move by only one connection a second for each place. Older
  /// connections keep their time, so that such clients are still served.
  private func closeNewest() -> Bool {
    let isEndless = admission.fullSince.map { now - $0 >= limits.fullTimeMax } ?? false
    let isBlocked = isEndless || now < shortage.blockedUntil
    guard isBlocked else { return false }
    // The clients of a burst try again if the kernel drops them.
    let overflows = !isInBurst && listeners.contains(where: \.socket.isNearlyFull)
    guard countWaiting() > limits.connectionsMax || overflows else { return false }
    let opening: [SlotLists.List] = [Demand.extreme, .high, .raised].flatMap { demand in
      [.silent(demand), .waiting(demand, .retried), .waiting(demand, .ordinary), .begun(demand)]
    }
    let newest = (opening + [.working]).compactMap { connections.first($0, youngest: true) }
    guard let connection = newest.first(where: { !$0.demand.isModest }) else { return false }
    connection.giveWay(self)
    return true
  }

  /// Closes the connection that has been in its phase for longest, of the clients that have most;
  /// of busy clients, if there are any. One whose bytes have just arrived has a turn first, unless
  /// it is part of a flood. If that is true of all, one goes that has had a turn, of any client.
  ///
  /// - Returns: false where all connections have their first turn to come.
  private func closeOldest() -> Bool {
    let all = Array(Dictionary(grouping: connections.all) { Admission.Client($0.client) }.values)
    let busy = all.filter { $0.contains(where: \.demand.isBusy) }
    let clients = busy.isEmpty ? all : busy
    let most = clients.map(\.count).max() ?? 0
    let oldest = clients.filter { $0.count == most }.joined().sorted { $0.since < $1.since }
    if !busy.isEmpty, countWaiting() > limits.floodWaiting {
      return oldest.first?.close(self, .reclaimed) != nil
    }
    let next = oldest.first { !($0.interest.contains(.read) && $0.transport.lookAgain()) }
    let read = (oldest + connections.all.sorted { $0.since < $1.since }).lazy
      .filter { !$0.phase.isUnread }
    guard let next = next ?? read.first else { return false }
    next.close(self, .reclaimed)
    return true
  }

  /// Whether a connection must end with its answer, though its client may be sending requests all
  /// the time: new ones have waited for `firstRequestTime`, and none could be closed for them.
  @inline(__always)
  func needsPlaceOfActive() -> Bool { isFullForLong && takeEnding() }

  /// Within `firstRequestTime`, as many connections may end as wait at its beginning.
  @inline(never)
  private func takeEnding() -> Bool {
    if hasCrowdEnoughRoom { return false }
    if now >= shortage.endings.until {
      shortage.endings = (admission.share(of: countWaiting()), now + limits.firstRequestTime)
    }
    guard shortage.endings.left > 0 else { return false }
    shortage.endings.left -= 1
    return true
  }

  @inline(__always)
  private var isFullForLong: Bool {
    admission.fullSince.map { now - $0 >= limits.firstRequestTime } ?? false
  }

  /// Closes a connection, because another worker has a new one to accept and none that it can
  /// close. The worker that accepts first takes the place.
  func makeRoomForOthers() {
    guard countWaiting() > 0 else { return }
    guard makeRoom() else { return admission.returnRoomRequest() }
    for index in listeners.indices { acceptor.accept(index, budget: 1, on: self) }
  }

  /// Counts the connections that wait in the kernel. If there is none, the request for room is
  /// withdrawn: a worker would later close a connection for nothing.
  @discardableResult
  func countWaiting() -> Int {
    // A socket that no longer listens is always readable, and one that was handed over keeps its
    // connections for the next process.
    let isOver = acceptor.isStopped && state.unaccepted != nil
    let sockets = isOver ? [] : listeners.map(\.socket).filter(\.isReadable)
    if sockets.isEmpty { admission.withdrawRoomRequest() }
    return sockets.reduce(0) { $0 + max(1, $1.connectionsWaiting) }
  }
}

extension Connection {
  /// The connection has something to do that it has not had time for, because the worker is late.
  var hasJustSent: Bool {
    // What comes after the last answer is only discarded, and could come without end.
    if case .lingering = phase { return false }
    if isQueued { return true }
    return switch phase {
    // What the client does not take keeps the worker from reading more.
    case .handshaking(.due), .handshaking(.begun), .readingHead:
      transport.unsentBytes == 0 && transport.lookAgain()
    // Part of a PROXY header, and a handshake that waits for its turn, stay in the kernel.
    case .readingProxyHeader, .handshaking(.waiting): false
    // The client already has its answer, or does not take it.
    case .holding, .writingResponse, .discardingBody, .lingering, .closed: false
    }
  }

  /// Since when nothing has happened that brings the connection nearer to its next answer.
  fileprivate var stillSince: MonotonicTime {
    // Further parts of the first TLS message are none: it could come byte by byte. But the wait
    // for their turns is not the client's fault.
    let isInHello = transport.hasSession && !transport.hasAnsweredHello
    return isInHello ? since + waitedForTurns : max(since, lastProgress)
  }

  /// Waits for more of the first TLS message. Only the oldest of a list is asked to make room, so
  /// each part must not hide the connection behind newer ones.
  func awaitRestOfHello(_ worker: Worker) {
    enter(.handshaking(.due), since: since, worker)
    guard worker.now - stillSince >= worker.limits.firstRequestTime else { return }
    worker.connections.move(self, to: list, asOldest: true)
  }

  /// Ends the connection because another one needs its place.
  fileprivate func giveWay(_ worker: Worker) {
    switch phase {
    // No handshake is shed.
    case .handshaking(.due) where !transport.hasReceived && !transport.hasUnreadBytes:
      close(worker, .reclaimed)
    case .handshaking: close(worker, .overload)
    case .lingering(let reason, _):
      // Its first reason would hide that the client may lose answers.
      close(worker, transport.unsentBytes == 0 && transport.isOnItsWay ? reason : .reclaimed)
    default: giveWay(worker, .reclaimed)
    }
  }
}

/// Limits the closed connections whose clients have not taken all their answers. The kernel keeps
/// these answers for a while, outside of all other limits.
struct RestLimit {
  private let countMax: Int
  /// When the kernel discards the answers of each; a ring, in that order.
  private var ends: [MonotonicTime] = []
  private var oldest = 0

  init(_ countMax: Int) {
    self.countMax = countMax
  }

  /// Returns whether the kernel may keep the answers of one more connection, for this time. It must
  /// always be the same.
  mutating func take(_ time: Timeout, now: MonotonicTime) -> Bool {
    if ends.count < countMax {
      ends.append(now + time)
      return true
    }
    guard ends[oldest] <= now else { return false }
    ends[oldest] = now + time
    oldest = (oldest + 1) % countMax
    return true
  }
}
