import TestSupport

/// Makes a script from a seed. Each script uses only a few kinds of operations, and some of them
/// often (swarm testing, Groce et al. 2012). This finds bugs that other operations would hide.
struct Generator {
  private var random: SplitMix
  private var weights: [(code: Code, weight: Int)] = []
  /// How many client numbers the script uses.
  private var slotCount = 1
  // Each of these four is the N in "once in N times"; 0 means never.
  private var skipsOneIn = 0
  private var unusualOneIn = 0
  private var errorsOneIn = 0
  private var scenariosOneIn = 0
  private var targets: [UInt8] = []

  // Bits in the second byte of `ConnectOptions`.
  private static let tinyWindow: UInt8 = 0x01
  private static let tlsOptions: UInt8 = 0x1E
  private static let wireGate: UInt8 = 0x20
  private static let readingGate: UInt8 = 0x40

  private static let baseWeights: [(Code, Int)] = [
    (.connect, 120), (.request, 300), (.pipeline, 60), (.gate, 40), (.release, 100), (.read, 60),
    (.halfClose, 15), (.closeNotify, 15), (.close, 20), (.reset, 30), (.keyUpdate, 30),
    (.renegotiate, 8), (.raw, 10), (.publish, 40), (.unpublish, 40), (.advance, 60), (.reload, 8),
    (.iterations, 60), (.exhaustDescriptors, 8), (.requestEviction, 8), (.burst, 6),
    (.rotateTickets, 3), (.wake, 6),
    (.drain, 1), (.stop, 1), (.forge, 20), (.urgent, 4),
  ]

  init(seed: UInt64) {
    random = SplitMix(seed: seed)
  }

  mutating func script() -> Script {
    var settings = (0..<Settings.bytes).map { _ in random.byte() }
    // Half of the worlds allow many connections and requests. Otherwise these limits would end most
    // connections before anything else can happen.
    if random.once(in: 2) { settings[0] = 0 }
    if random.once(in: 2) { settings[1] &= 0xF0 }
    weights = Self.baseWeights.map { code, weight in
      if code == .connect { return (code, weight) }
      let factor = random.pick([0, 0, 1, 2, 4, 12])
      return (code, weight * factor)
    }
    slotCount = random.pick([1, 2, 4, 8, 30])
    skipsOneIn = random.pick([0, 0, 8, 2])
    unusualOneIn = random.pick([2, 4, 16, 1000])
    errorsOneIn = random.pick([3, 30, 1000])
    scenariosOneIn = random.pick([0, 0, 12, 4])
    let targetCount = random.pick([1, 2, 8])
    targets = (0..<targetCount).map { _ in random.byte() & 7 }
    let count = random.pick([20, 60, 120, 240])
    var operations: [Operation] = []
    for slot in 0..<slotCount { operations.append(connect(UInt8(slot))) }
    for _ in 0..<count {
      operations.append(operation())
      if scenariosOneIn > 0, random.once(in: scenariosOneIn) { operations += scenario() }
    }
    if random.once(in: 8) {
      if random.once(in: 2) { operations += partialHead(UInt8(random.below(slotCount))) }
      operations.append(Operation(.drain))
    }
    return Script(settings: Settings(settings), operations: operations)
  }

  /// A few operations of one client that find bugs together, and rarely follow each other by
  /// chance.
  private mutating func scenario() -> [Operation] {
    let slot = UInt8(random.below(slotCount))
    func act(_ code: Code, _ a: UInt8, _ b: UInt8) -> Operation {
      Operation(code, client: slot, a, b)
    }
    func setGate(_ gate: Gate) -> Operation { act(.gate, gate.rawValue, 0) }
    // 10 and 75 seconds, in the encoding of `ClockStep`.
    let expireHeadTimeout = act(.advance, 3 | 4 << 2, 0)
    let expireIdleTimeout = act(.advance, 3 | 8 << 2, 0)
    switch random.below(7) {
    case 0: return partialHead(slot)
    case 1: return partialHead(slot) + [expireHeadTimeout, setGate([])]
    case 2:
      // The client's receive window is full, and then its request head is late.
      return partialHead(slot) + [
        setGate([.plain, .reading]), act(.keyUpdate, 7, 1), act(.keyUpdate, 3, 1),
        expireHeadTimeout, act(.iterations, 2, 0),
      ]
    case 3:
      // One write contains a request that is answered at once and one that is held.
      return [
        act(.unpublish, 0, 0), act(.pipeline, 0x40 | random.byte() & 7, random.byte() & 7),
        operation(), expireHeadTimeout, act(.publish, random.byte(), 0),
      ]
    case 4:
      // The PROXY header arrives in pieces and is longer than the request after it.
      let target = random.pick([Target.proxied, .proxiedEncrypted])
      let proxy = random.pick([ProxyKind.line6, .binary6, .binary4])
      let targetAndProxy = UInt8(target.rawValue | proxy.rawValue << 3)
      return [
        act(.close, 0, 0), act(.connect, targetAndProxy, Self.wireGate),
        act(.release, 0, random.byte() & 31),
        act(.release, 0, random.byte() & 15), setGate([]), act(.iterations, 3, 0),
        act(.request, 0, 0),
      ]
    case 5:
      // The responses fill the client's receive window, and the connection is idle for too long.
      // The client sends one more request before it reads.
      return [
        setGate(.reading), act(.pipeline, 0, random.byte()), act(.iterations, 4, 0),
        expireIdleTimeout, act(.iterations, 2, 0), act(.request, 0, 0), setGate([]),
      ]
    default:
      return [act(.request, 0, 0), act(.halfClose, 0, 0), operation()]
    }
  }

  /// Sends the beginning of a request and holds back the rest.
  private mutating func partialHead(_ slot: UInt8) -> [Operation] {
    [
      Operation(.gate, client: slot, Gate.plain.rawValue, 0),
      Operation(.request, client: slot, 0, random.byte()),
      Operation(.release, client: slot, 0x80, random.byte() & 31),
    ]
  }

  private mutating func operation() -> Operation {
    let slot = UInt8(random.below(slotCount))
    let code = pickCode()
    if code == .connect { return connect(slot) }
    var operation = Operation(code, client: slot, random.byte(), random.byte())
    // The masks keep most counts small, and most requests valid.
    switch code {
    case .request, .pipeline:
      operation.a = random.once(in: errorsOneIn) ? operation.a | 0x80 : operation.a & 0x7F
      if code == .pipeline, !random.once(in: 4) { operation.b &= 0x3F }
    case .gate:
      if random.once(in: 2) { operation.a = 0 }
    case .keyUpdate:
      if !random.once(in: 3) { operation.a &= 7 }
      if !random.once(in: 16) { operation.b &= 0x7F }
    case .iterations:
      if !random.once(in: 4) { operation.a &= 7 }
    case .burst:
      if !random.once(in: 4) { operation.a &= 31 }
    default: break
    }
    operation.skipsIteration = skipsOneIn > 0 && random.once(in: skipsOneIn)
    return operation
  }

  private mutating func connect(_ slot: UInt8) -> Operation {
    let a = random.byte() & 0xF8 | random.pick(targets)
    let isUnusual = random.once(in: unusualOneIn)
    var b = random.byte()
    if !isUnusual { b &= random.byte() & Self.tlsOptions }
    // Some clients send their PROXY header in pieces; others do not read the server's handshake.
    let stalledReader = Self.readingGate | Self.tinyWindow
    switch ConnectOptions(a, b).target {
    case .proxied:
      if random.once(in: 4) { b |= Self.wireGate }
    case .proxiedEncrypted:
      if random.once(in: 4) { b |= random.pick([Self.wireGate, stalledReader]) }
    case .encrypted, .mutualTLS:
      if random.once(in: 8) { b |= random.pick([Self.readingGate, stalledReader]) }
    case .plain, .admin: break
    }
    // Most PROXY headers are valid.
    let proxyMask: UInt8 = 0x38
    let mayBeInvalid = random.once(in: 8)
    let proxy = mayBeInvalid ? a & proxyMask : UInt8(random.below(6)) << 3
    return Operation(.connect, client: slot, (a & ~proxyMask) | proxy, b)
  }

  private mutating func pickCode() -> Code {
    let totalWeight = weights.reduce(0) { $0 + $1.weight }
    var left = random.below(totalWeight)
    for (code, weight) in weights {
      if left < weight { return code }
      left -= weight
    }
    return .iterations
  }
}
