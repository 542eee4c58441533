import Glibc

// Runs a script to its end: the operations, then the remaining traffic, then all deadlines.

extension World {
  /// Runs a whole script.
  ///
  /// - Parameter step: called with the index of each operation before it runs.
  func run(_ script: Script, step: (Int) -> Void) throws(Violation) {
    for (index, operation) in script.operations.enumerated() {
      step(index)
      try run(operation)
      if probe.isFinished { break }
    }
    step(script.operations.count)
    try finishTraffic()
    try checkConnections()
    for client in all { try checkResponses(client) }
    try expireDeadlines()
  }

  /// Makes descriptors available, opens all gates and publishes an active node, then runs the loop
  /// until all traffic has ended.
  private func finishTraffic() throws(Violation) {
    Descriptors.restoreLimit()
    exhaustedIterationsLeft = 0
    let otherNode: UInt8 = nodes[generation] == 1 ? 2 : 1
    publish(otherNode)
    for client in all where client.isOpen {
      client.gate = []
      setReading(client)
      try pump(client)
    }
    var quietIterations = 0
    var waits = 0
    for _ in 0..<50_000 {
      let before = progress
      try iterate()
      quietIterations = before == progress ? quietIterations + 1 : 0
      if quietIterations == 0 { waits = 0 }
      if quietIterations <= 3 || probe.isAwake { continue }
      if !isResponseOutstanding || waits > 60 { return }
      // After a small receive window, the kernel sends more only when its own timers expire.
      usleep(10_000)
      waits += 1
    }
    throw Violation("all traffic comes to an end", "still busy after 50,000 iterations")
  }

  /// A number that grows whenever something happens.
  var progress: Int {
    bytesMoved + closed + probe.countedAccepted + probe.countedRequests
  }

  /// Runs the loop until nothing happens any more, but for at most 50,000 iterations.
  private func runUntilQuiet() throws(Violation) {
    var quietIterations = 0
    for _ in 0..<50_000 where quietIterations < 3 {
      let before = progress
      try iterate()
      quietIterations = before == progress ? quietIterations + 1 : 0
    }
  }

  /// A correct client still waits for a response.
  private var isResponseOutstanding: Bool {
    all.contains { client in
      let isConnected = client.end == nil && client.connection?.isOpen == true
      return client.isWellBehaved && isConnected && client.checker.awaitsResponse
    }
  }

  /// Lets every deadline expire several times, then checks that nothing is left.
  private func expireDeadlines() throws(Violation) {
    // Connections in the backlog are accepted when others close.
    var unchanged = 0
    for _ in 0..<5000 where probe.openConnections > 0 && unchanged < 12 {
      let before = progress
      advance(milliseconds: 100_000)
      try runUntilQuiet()
      unchanged = progress == before ? unchanged + 1 : 0
    }
    if probe.openConnections > 0 {
      throw Violation(
        "no connection outlives its deadline",
        "\(probe.openConnections) are open: \(probe.sampleConnection)")
    }
    func checkReleased(_ what: String, _ count: Int) throws(Violation) {
      if count != 0 { throw Violation("everything is released at the end", "\(what): \(count)") }
    }
    try checkReleased("holds", probe.holdsInUse)
    try checkReleased("connection slots", probe.slotsInUse)
    try checkReleased("deadlines", probe.deadlines)
    try checkReleased("per-client connections", probe.connectionsCounted)
    try checkReleased("per-client handshakes", probe.handshakesCounted)
    for client in all { try retire(client) }
  }
}
