import Glibc

// The end of a world: first all traffic ends, then all deadlines expire.

extension World {
  /// Runs a whole script.
  ///
  /// - Parameter step: called with the index of each operation before it runs.
  func live(_ script: Script, step: (Int) -> Void) throws(Violation) {
    for (index, operation) in script.operations.enumerated() {
      step(index)
      try run(operation)
      if probe.isFinished { break }
    }
    step(script.operations.count)
    try settle()
    try checkConnections()
    for client in all { try checkAnswered(client) }
    try outlive()
  }

  /// Makes descriptors available, opens all gates and publishes an active node, then takes turns
  /// until all traffic has ended.
  private func settle() throws(Violation) {
    Descriptors.relieve()
    scarceTurns = 0
    publish(generation > 0 && nodes[generation] == 1 ? 2 : 1)
    for client in all where client.isOpen {
      client.gate = []
      setReading(client)
      try pump(client)
    }
    var quiet = 0
    var waits = 0
    for _ in 0..<50_000 {
      let before = progress
      try turn()
      quiet = before == progress ? quiet + 1 : 0
      if quiet == 0 { waits = 0 }
      if quiet <= 3 || probe.isAwake { continue }
      if !isOwed || waits > 60 { return }
      // After a small receive window, the kernel sends more only when its own timers expire.
      usleep(10_000)
      waits += 1
    }
    throw Violation("all traffic comes to an end", "still busy after 50,000 turns")
  }

  /// A number that grows whenever something happens.
  var progress: Int {
    bytesMoved + closed + probe.countedAccepted + probe.countedRequests
  }

  /// Takes turns until nothing happens any more, but at most 50,000.
  private func calm() throws(Violation) {
    var quiet = 0
    for _ in 0..<50_000 where quiet < 3 {
      let before = progress
      try turn()
      quiet = before == progress ? quiet + 1 : 0
    }
  }

  /// A correct client still waits for an answer.
  private var isOwed: Bool {
    all.contains { client in
      client.isHonest && client.end == nil && client.connection?.isLiving == true
        && (client.hearing.owed > 0 || client.hearing.isInsideAnswer)
    }
  }

  /// Lets every deadline expire several times, then checks that nothing is left.
  private func outlive() throws(Violation) {
    // Connections in the backlog are accepted when others close.
    var unchanged = 0
    for _ in 0..<5000 where probe.living > 0 && unchanged < 12 {
      let before = progress
      advance(milliseconds: 100_000)
      try calm()
      unchanged = progress == before ? unchanged + 1 : 0
    }
    if probe.living > 0 {
      throw Violation(
        "no connection outlives its deadline", "\(probe.living) are open: \(probe.survivor)")
    }
    func gone(_ what: String, _ count: Int) throws(Violation) {
      if count != 0 { throw Violation("everything is released at the end", "\(what): \(count)") }
    }
    try gone("holds", probe.holdsTaken)
    try gone("places", probe.placesTaken)
    try gone("deadlines", probe.deadlines)
    try gone("connections of clients", probe.connectionsCounted)
    try gone("handshakes of clients", probe.handshakesCounted)
    for client in all { try retire(client) }
  }
}
