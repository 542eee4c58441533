import Redirect

// What each operation does.

extension World {
  /// Runs an operation, then an iteration of the worker's loop unless the operation skips it.
  func run(_ operation: Operation) throws(Violation) {
    switch operation.code {
    case .connect: try connect(operation)
    case .request, .pipeline, .gate, .release, .read, .halfClose, .closeNotify, .close, .reset,
      .keyUpdate, .renegotiate, .raw, .forge, .urgent:
      if let client = slots[Int(operation.client)], client.isOpen {
        try act(client, operation)
      }
    case .publish: publish(operation.a % 4)
    case .unpublish: publish(nil)
    case .advance: advance(milliseconds: ClockStep(operation.a, operation.b).milliseconds)
    case .reload: reload(operation.a)
    case .iterations: for _ in 0..<Int(operation.a % 64) { try iterate() }
    case .exhaustDescriptors:
      mayBeSaturated = true
      try exhaustDescriptors(operation)
    case .requestEviction:
      mayBeSaturated = true
      probe.requestEviction()
    case .burst: try connectBurst(operation)
    case .rotateTickets: _ = try? fixtures.tickets.rotate()
    case .wake: probe.wakeup.signal()
    case .drain:
      isDraining = true
      probe.drain()
    case .stop:
      isDraining = true
      probe.stop()
    }
    if !operation.skipsIteration { try iterate() }
  }

  /// Moves the clock, and adds the time to connections that linger.
  func advance(milliseconds: Int64) {
    for client in all where client.connection?.isLingering == true {
      client.lingerMilliseconds += milliseconds
    }
    clock.advance(by: .milliseconds(milliseconds))
  }

  private func connect(_ operation: Operation) throws(Violation) {
    let slot = Int(operation.client)
    if let client = slots[slot] {
      guard client.hasEnded else { return }
      try retire(client)
    }
    slots[slot] = try connect(ConnectOptions(operation.a, operation.b))
  }

  /// Checks a client for the last time, then closes and forgets it.
  func retire(_ client: Client) throws(Violation) {
    try checkResponses(client)
    client.close()
    forget(client)
  }

  private func act(_ client: Client, _ operation: Operation) throws(Violation) {
    switch operation.code {
    case .request:
      client.queueRequests(
        [RequestKind(operation.a)], count: 1, size: operation.b, settings: settings)
    case .pipeline:
      client.queueRequests(
        operation.pipelineKinds, count: operation.pipelineCount, size: 0, settings: settings)
    case .gate:
      client.gate = Gate(rawValue: operation.a & 7)
      setReading(client)
    case .release:
      if operation.releasesWireBytes {
        client.wireAllowance += operation.amount
      } else {
        client.plainAllowance += operation.amount
      }
    case .read:
      client.readAllowance += operation.amount
      try client.receive(self)
    case .halfClose: client.halfClose()
    case .closeNotify: client.closeNotify()
    case .close:
      client.close()
      forget(client)
    case .reset:
      client.reset()
      forget(client)
    case .keyUpdate:
      client.updateKeys(operation.keyUpdates, requestsUpdate: operation.requestsKeyUpdate)
    case .renegotiate: client.renegotiate()
    case .raw: client.sendRaw(RawKind(operation.a).bytes(operation.b))
    case .urgent: client.sendRaw([0], isUrgent: true)
    case .forge: client.forge(ForgedKind(operation.a), Int(operation.b) + 1)
    default: break
    }
    if client.isOpen { try pump(client) }
  }

  private func reload(_ which: UInt8) {
    let usesLongChain = which & 1 != 0
    let requiresClientAuth = which & 2 != 0
    let context = usesLongChain ? fixtures.longChain : fixtures.shortChain
    stores[.encrypted]?.publish(context)
    let mutualTLS = requiresClientAuth ? fixtures.requiredClientAuth : fixtures.optionalClientAuth
    stores[.mutualTLS]?.publish(mutualTLS)
  }

  /// Leaves no descriptor free for some iterations, while a few clients wait to be accepted.
  private func exhaustDescriptors(_ operation: Operation) throws(Violation) {
    let clientCount = Int(operation.b & 7)
    let options = ConnectOptions(operation.b >> 3, 0)
    for _ in 0..<clientCount {
      let client = try connect(options)
      if let client { burstClients.append(client) }
    }
    Descriptors.exhaust()
    exhaustedIterationsLeft = Int(operation.a & 15) + 1
  }

  /// Connects many clients at once. Each sends a request, unless the high bit of `b` is set.
  private func connectBurst(_ operation: Operation) throws(Violation) {
    var remaining: [Client] = []
    for client in burstClients {
      if client.hasEnded { try retire(client) } else { remaining.append(client) }
    }
    burstClients = remaining
    let targetAndProxy = operation.b & 0x3F
    let staysIdle = operation.b & 0x80 != 0
    for index in 0...Int(operation.a) {
      let source = UInt8(index & 3) << 6
      let client = try connect(ConnectOptions(targetAndProxy | source, 0))
      guard let client else { break }
      burstClients.append(client)
      if staysIdle { continue }
      client.queueRequests([.get], count: 1, size: 0, settings: settings)
      try pump(client)
    }
  }
}
