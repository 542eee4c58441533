import Passthrough
import Redirect
import Sys
import TestSupport

/// A random history of clients, nodes, failovers and a stop. The seed decides all of it.
package struct RelayHistory {
  private static let actions = 80
  /// Among them are those of a dynamic credential, and one that outlasts every election.
  private static let delays: [Duration] = [
    .zero, .zero, .zero, .milliseconds(30), .seconds(2), .seconds(4), .seconds(6), .seconds(40),
  ]
  private static let waits: [Duration] = [
    .milliseconds(10), .milliseconds(100), .milliseconds(300), .seconds(1), .seconds(3),
    .seconds(8),
  ]
  /// The last one fills the kernel's buffers of a slow reader.
  private static let sizes = [10, 100, 100, 100, 3000, 3000, 70_000, 400_000]

  private var random: SplitMix
  private let world: RelayWorld
  private let trace: (String) -> Void

  /// - Throws: a `RelayViolation`.
  package static func run(seed: UInt64, trace: @escaping (String) -> Void = { _ in }) throws {
    var random = SplitMix(seed: seed)
    let hold = random.pick([HoldPolicy.standard, .standard, .exactly(.seconds(2)), .exactly(.zero)])
    let world = try RelayWorld(slots: random.pick([3, 32]), holds: random.pick([1, 16])) {
      $0.hold = hold
    }
    var history = RelayHistory(random: random, world: world, trace: trace)
    try world.publish(world.nodes[0])
    for _ in 0..<actions where !world.hasStopped { try history.act() }
    try world.finish()
  }

  private mutating func act() throws {
    switch random.below(20) {
    case 0..<4:
      let client = try world.connect(isTLS: random.once(in: 2))
      if !random.once(in: 8) { try request(by: client) }
    case 4..<11: try actAsClient()
    case 11..<16:
      let time = random.pick(Self.waits)
      trace("wait for \(time)")
      try world.advance(by: time)
    case 16..<19: try actAsCluster()
    default:
      guard random.once(in: 4) else {
        return try world.setSuspicion(random.pick([.none, .none, .brief, .lasting]))
      }
      trace("stop")
      try world.beginStop()
    }
  }

  private mutating func request(by client: RelayClient) throws {
    let bytes = random.pick(Self.sizes.dropLast())
    let responseBytes = random.pick(Self.sizes)
    let delay = random.pick(Self.delays)
    trace("client \(client.number) sends \(bytes) bytes, and gets \(responseBytes) after \(delay)")
    try world.request(by: client, bytes: bytes, responseBytes: responseBytes, delay: delay)
  }

  private mutating func actAsClient() throws {
    let connected = world.clients.filter { $0.wire.isOpen && !$0.isDisconnected }
    if connected.isEmpty { return }
    let client = random.pick(connected)
    switch random.below(8) {
    case 0:
      trace("client \(client.number) closes")
      try world.close(client, resets: random.once(in: 2))
    case 1:
      client.isReading.toggle()
      trace("client \(client.number) reads: \(client.isReading)")
    default:
      if client.isServed { try request(by: client) }
    }
  }

  private mutating func actAsCluster() throws {
    guard let old = world.active else { return try elect() }
    switch random.below(6) {
    case 0: old.state = random.pick([.standby, .sealed, .standbyWithoutActive])
    case 1: old.state = random.pick([.unreachable, .critical, .unknown])
    case 2: old.closeListener()
    case 3: old.kill()
    case 4:
      old.isFrozen = true
      old.state = .unreachable
    default:
      // Discovery has not noticed yet.
      trace("the active node closes its listener")
      return old.closeListener()
    }
    trace("the active node is \(old.state); alive: \(old.isAlive), frozen: \(old.isFrozen)")
    if random.once(in: 3) { try elect() } else { try world.publish(nil) }
  }

  private mutating func elect() throws {
    if world.nodes.count(where: \.isListening) < 3 { try world.addNode() }
    let winner = random.pick(world.nodes.filter(\.isListening))
    winner.isFrozen = false
    trace("\(winner.identity.name) is active")
    try world.publish(winner)
  }
}
