import Sys

/// The addresses of one host name, and when to resolve it again. Its lookups never overlap.
struct ResolvedName {
  static let interval = Duration.seconds(10)
  /// The shortest pause between two lookups, while a node fails or none is active.
  static let shortestInterval = Duration.seconds(1)
  /// How long an address is remembered after DNS stops returning it. A name server may return only
  /// some of many addresses, and others each time (Consul returns three).
  static let retention = Duration.seconds(60)

  /// Whether discovery connects to it. Other names only locate a target, and need not resolve.
  var isDialed = false
  /// Whether its lookups are logged and counted: it is in the options, or the target's. A node that
  /// has been replaced often loses its name, and that is no fault.
  var isReported = false
  /// Nil while a lookup is running, unless another one has to follow it.
  var dueAt: MonotonicTime? = .zero
  /// For this host's own name: the addresses to try first, in their order. Nil while that is not
  /// known yet, and until then the name counts as unresolved.
  var preferred: [String]?
  /// Why the last lookup failed. The known addresses stay in use; probes show whether they work.
  private(set) var failure: String?
  /// The addresses of the last response come first, in its order.
  private var found: [(address: ResolvedAddress, at: MonotonicTime)] = []
  private var earliest = MonotonicTime.zero
  /// When it last turned out to stand for several nodes, and when an earlier address last came
  /// back. Nil once that is longer ago than `retention`.
  private var sharedAt: MonotonicTime?
  private var returnedAt: MonotonicTime?
  private var family = FamilyChoice()

  /// Whether it stands for a node at each address, like a headless service.
  var isShared: Bool { sharedAt != nil }
  /// Whether the name is this host's own, with several local addresses that are all one node's.
  var isOwn: Bool { found.first?.address.isOfOwnName == true }
  /// By the last response alone. One address of each family belongs to one node.
  var hasSeveralAddresses: Bool {
    let addresses = Set(lastResponse.map(\.address))
    return !isOwn && addresses.count > Set(addresses.map(\.family)).count
  }
  var isChoosingFamily: Bool { family.stage == .confirmingOther }
  var isComplete: Bool { !current.isEmpty || failure != nil }
  var lastResponse: [ResolvedAddress] { found.filter { $0.at == found.first?.at }.map(\.address) }

  /// The addresses of the last response, in the order in which they are tried.
  var current: [ResolvedAddress] {
    guard isOwn else { return lastResponse }
    guard let preferred else { return [] }
    // Through loopback, Vault would take each relayed client for a local one.
    func rank(_ address: SocketAddress) -> Int {
      address.isLoopback ? .max : preferred.firstIndex(of: address.host) ?? preferred.count
    }
    return lastResponse.sorted { rank($0.address) < rank($1.address) }
  }

  /// The remembered addresses of the family that responds, so that a host with both is probed once.
  var onePerNode: [ResolvedAddress] {
    let (preferred, other) = byFamily
    return switch family.stage {
    case .preferred: preferred
    case .both, .confirmingOther: preferred + other
    case .other: other.isEmpty ? preferred : other
    }
  }

  /// The resolver's first family is preferred (RFC 6724), unless only the other one has several.
  private var byFamily: (preferred: [ResolvedAddress], other: [ResolvedAddress]) {
    let all = found.map(\.address)
    let first = all.filter { $0.address.family == all.first?.address.family }
    let second = all.filter { $0.address.family != all.first?.address.family }
    return first.count == 1 && second.count > 1 ? (second, first) : (first, second)
  }

  func isDue(at now: MonotonicTime) -> Bool {
    guard let dueAt else { return false }
    return dueAt <= now
  }

  /// - Returns: whether `onePerNode` has changed.
  mutating func recordProbe(at addresses: [String], responds: Bool) -> Bool {
    guard isShared, addresses.count == 1 else { return false }
    let (preferred, other) = byFamily
    let oldStage = family.stage
    family.record(
      addresses[0], responds: responds, preferred: Set(preferred.map(\.address.host)),
      other: Set(other.map(\.address.host)))
    return family.stage != oldStage
  }

  mutating func resolveSoon(now: MonotonicTime) {
    // A lookup that is running is recent enough.
    dueAt = dueAt.map { min($0, max(now, earliest)) }
  }

  /// Forgets these addresses unless the last response has them.
  ///
  /// - Returns: whether any was forgotten.
  mutating func forget(_ hosts: [String]) -> Bool {
    let last = found.first?.at
    let count = found.count
    found.removeAll { $0.at != last && hosts.contains($0.address.address.host) }
    return found.count < count
  }

  /// - Parameter random: a number in 0..<1, for jitter.
  mutating func update(_ result: DNSResult, now: MonotonicTime, random: Double) {
    switch result {
    case .failure(let error): failure = error.reason
    case .success(let list):
      failure = nil
      update(list, now: now)
    }
    earliest = now + Self.shortestInterval
    if dueAt == nil { dueAt = now + pause * (0.75 + 0.5 * random) }
  }

  private var pause: Duration {
    guard isDialed else { return Self.retention }
    return found.isEmpty ? Self.shortestInterval : Self.interval
  }

  private mutating func update(_ list: [ResolvedAddress], now: MonotonicTime) {
    func isRecent(_ time: MonotonicTime?) -> Bool {
      guard let time else { return false }
      return now - time < Self.retention
    }
    let old = found
    let new = Set(list.map(\.address))
    found = list.map { resolved in
      // If reverse DNS fails once, the address keeps its known name.
      let known = old.first { $0.address.address == resolved.address }?.address.name
      var resolved = resolved
      if resolved.name == nil { resolved.name = known }
      return (resolved, now)
    }
    found += old.filter { isRecent($0.at) && !new.contains($0.address.address) }
    // One return is a node that has moved back. More are a name server that rotates its addresses.
    let hasReturned = old.contains { $0.at != old.first?.at && new.contains($0.address.address) }
    let rotates = hasReturned && (isRecent(returnedAt) || isRecent(sharedAt))
    if hasSeveralAddresses || rotates { sharedAt = now }
    if hasReturned { returnedAt = now }
    if isOwn || !isRecent(sharedAt) { sharedAt = nil }
  }
}
