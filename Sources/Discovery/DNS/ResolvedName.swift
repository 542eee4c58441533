import Sys

/// The addresses of one host name, and when to resolve it again. Its lookups never overlap.
struct ResolvedName {
  static let interval = Duration.seconds(10)
  /// The shortest time between two lookups. It applies while a node fails or no node is active.
  static let shortestInterval = Duration.seconds(1)
  /// How long an address is remembered after DNS stops returning it. A name server may return a
  /// different subset of the addresses each time (Consul returns three), so the leader would
  /// otherwise come and go.
  static let retention = Duration.seconds(60)

  /// Whether discovery connects to this name. Other names are resolved only to learn the addresses
  /// behind a redirect URL, and their failures are not logged.
  var isDialed = false
  /// Whether lookups are counted and, if `isDialed`, their failures logged. True for names in the
  /// options, and for the target's name. It is normal for other names to vanish, as when a node is
  /// replaced.
  var isReported = false
  /// When the next lookup is due. It becomes nil when a lookup starts, and is set again at the
  /// latest when that lookup ends.
  var dueAt: MonotonicTime? = .zero
  /// If this is the local host's name (`isOwn`): the addresses to try first, in order. Nil until
  /// `OwnAddresses` has chosen them, and meanwhile the name counts as unresolved.
  var preferred: [String]?
  /// Why the last lookup failed. After a failure the previous addresses are kept, and probes show
  /// whether they work.
  private(set) var failure: String?
  /// The remembered addresses, each with the time when DNS last returned it. Those of the last
  /// response come first, in that response's order.
  private var found: [(address: ResolvedAddress, at: MonotonicTime)] = []
  private var earliest = MonotonicTime.zero
  /// When DNS last showed several nodes behind this name; nil once that is older than `retention`.
  private var sharedAt: MonotonicTime?
  /// When an address last reappeared in DNS after being omitted. Repeated reappearances show that
  /// the name stands for several nodes.
  private var returnedAt: MonotonicTime?
  private var family = FamilyChoice()

  /// Whether each address of this name is a separate node, as with a Kubernetes headless service.
  var isShared: Bool { sharedAt != nil }
  /// Whether the name is this host's own, with several local addresses that are all one node's.
  var isOwn: Bool { found.first?.address.isOfOwnName == true }
  /// Whether the last DNS response has several IPv4 or several IPv6 addresses, which means several
  /// nodes. False for this host's own name.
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
    // Loopback comes last: over loopback, Vault would see each passthrough client as a local
    // client.
    func rank(_ address: SocketAddress) -> Int {
      address.isLoopback ? .max : preferred.firstIndex(of: address.host) ?? preferred.count
    }
    return lastResponse.sorted { rank($0.address) < rank($1.address) }
  }

  /// The addresses to probe, including those that DNS has recently stopped returning. They are
  /// normally all IPv4 or all IPv6 (see `FamilyChoice`), so that a node with both is probed once.
  var onePerNode: [ResolvedAddress] {
    let (preferred, other) = byFamily
    return switch family.stage {
    case .preferred: preferred
    case .both, .confirmingOther: preferred + other
    case .other: other.isEmpty ? preferred : other
    }
  }

  /// The remembered addresses, split by family. The family that the resolver lists first is
  /// preferred (RFC 6724), unless it has one address and the other family has several.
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

  /// - Returns: whether `onePerNode` may have changed.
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
    // If a lookup is running, `dueAt` stays nil: that lookup's result will be recent enough.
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
      // If reverse DNS fails, the address keeps its previous name.
      let known = old.first { $0.address.address == resolved.address }?.address.name
      var resolved = resolved
      if resolved.name == nil { resolved.name = known }
      return (resolved, now)
    }
    found += old.filter { isRecent($0.at) && !new.contains($0.address.address) }
    // Detect a name server that returns a different node each time: addresses then keep
    // disappearing and reappearing. One reappearance is no proof, because a single node may have
    // moved back to its old address.
    let hasReturned = old.contains { $0.at != old.first?.at && new.contains($0.address.address) }
    let rotates = hasReturned && (isRecent(returnedAt) || isRecent(sharedAt))
    if hasSeveralAddresses || rotates { sharedAt = now }
    if hasReturned { returnedAt = now }
    if isOwn || !isRecent(sharedAt) { sharedAt = nil }
  }
}
