import Redirect
import Sys

/// The nodes behind each `--vault-addr`. A name with several addresses (a headless service of
/// Kubernetes, Consul's DNS) stands for a node at each address. Any other name stands for one node.
///
/// Pure logic: the caller passes in times and does the lookups.
struct NameTable {
  /// The pause between two lookups of a name.
  static let interval = Duration.seconds(10)
  /// The shortest pause, while a node fails or none is active.
  static let shortestInterval = Duration.seconds(1)
  /// How long an address is still asked after it is missing from answers, if Vault answers there. A
  /// name server may return only some of many addresses, and others each time (Consul returns
  /// three).
  static let memory = Duration.seconds(60)

  private struct Entry {
    let address: VaultAddress
    /// Nil for an address that needs no lookup.
    let question: DNSQuery?
    var lookup = LookupSchedule.due(.zero)
    /// There is no lookup before this time, whatever happens.
    var earliest = MonotonicTime.zero
    /// The addresses of the last answer come first, in its order.
    var found: [(address: ResolvedAddress, at: MonotonicTime)] = []
    /// When the name last had several addresses of one family; nil if that is longer ago than
    /// `memory`.
    var severalAt: MonotonicTime?
    var failure: String?
  }

  private var entries: [Entry]
  private let template: TargetTemplate?

  init(_ source: StaticSettings) {
    template = source.template
    let wantsNames = source.template?.usesNode == true
    entries = source.addresses.map { address in
      Entry(
        address: address,
        question: !address.isNumeric || wantsNames
          ? DNSQuery(host: address.target.host, wantsNames: wantsNames) : nil)
    }
  }

  var hosts: Set<String> { Set(entries.compactMap(\.question?.host)) }

  /// Why the last lookup of a name failed, for the first such name; nil if there is none.
  var failure: String? { entries.lazy.compactMap(\.failure).first }

  /// When the next lookup is due; nil if none is.
  var nextAt: MonotonicTime? {
    entries.compactMap { $0.question == nil ? nil : $0.lookup.dueAt }.min()
  }

  /// The lookups that are due. The caller passes the answer to each to `take`.
  mutating func due(now: MonotonicTime) -> [DNSQuery] {
    var questions: [DNSQuery] = []
    for index in entries.indices {
      guard let question = entries[index].question, let time = entries[index].lookup.dueAt,
        time <= now
      else { continue }
      // Two ports of one host need only one lookup.
      entries[index].lookup = .out(again: false)
      if !questions.contains(question) { questions.append(question) }
    }
    return questions
  }

  /// Makes all lookups due now.
  mutating func lookUpAgain(now: MonotonicTime) {
    for index in entries.indices { entries[index].lookup.hurry(to: now) }
  }

  /// Has the node's name looked up again soon, because the node fails and may have a new address,
  /// or because no node is active and a forgotten one may be.
  mutating func lookUpSoon(_ endpoint: NodeEndpoint, now: MonotonicTime) {
    for index in entries.indices where entries[index].address.target == endpoint.target {
      // A running lookup began after the failure, or a new one would find the same addresses.
      if entries[index].lookup.dueAt != nil {
        entries[index].lookup.hurry(to: max(now, entries[index].earliest))
      }
    }
  }

  /// Forgets the addresses of a node that does not answer, except those in the last answer: another
  /// cluster's node may get them next, as in Kubernetes.
  mutating func forget(_ endpoint: NodePlace.Endpoint) {
    guard case .known(let endpoint) = endpoint else { return }
    for index in entries.indices where entries[index].address.target == endpoint.target {
      let last = entries[index].found.first?.at
      entries[index].found.removeAll { known in
        known.at != last && endpoint.addresses.contains(known.address.address.host)
      }
    }
  }

  struct Change: Equatable {
    /// The name's new addresses; nil if they are the same as before.
    var addresses: [String]?
    /// Why the lookup failed; nil if it succeeded, or if the one before failed too.
    var failure: String?
    /// The lookup succeeded after a failure.
    var isBack = false
  }

  /// Takes the answer to a lookup.
  ///
  /// - Parameter random: a number in 0..<1, for the jitter.
  mutating func take(
    _ answer: DNSResult, to question: DNSQuery, now: MonotonicTime, random: Double
  ) -> Change {
    var change = Change()
    for index in entries.indices where entries[index].question == question {
      change = take(answer, index, now: now)
      entries[index].earliest = now + Self.shortestInterval
      let pause = entries[index].found.isEmpty ? Self.shortestInterval : Self.interval
      entries[index].lookup.settle(now: now, next: now + pause * (0.75 + 0.5 * random))
    }
    return change
  }

  private mutating func take(_ answer: DNSResult, _ index: Int, now: MonotonicTime) -> Change {
    var change = Change()
    let old = entries[index].found
    switch answer {
    case .failure(let failure):
      // The known addresses stay in use; probes show whether they still work.
      if entries[index].failure == nil { change.failure = failure.reason }
      entries[index].failure = failure.reason
    case .success(let list):
      change.isBack = entries[index].failure != nil
      entries[index].failure = nil
      let new = list.map { new in
        // If reverse DNS fails once, the address keeps its known name.
        let known = old.first { $0.address.address == new.address }?.address.name
        return ResolvedAddress(address: new.address, name: new.name ?? known)
      }
      let rest = old.filter { known in
        known.at + Self.memory > now && !new.contains { $0.address == known.address.address }
      }
      entries[index].found = new.map { ($0, now) } + rest
      // If a name server returns several addresses one at a time, earlier ones come back. If they
      // do not, the node has moved.
      let returned = old.contains { known in
        known.at != old.first?.at && new.contains { $0.address == known.address.address }
      }
      if Self.isSeveral(new) || returned { entries[index].severalAt = now }
      if let time = entries[index].severalAt, time + Self.memory <= now {
        entries[index].severalAt = nil
      }
      if Set(new.map(\.address))
        != Set(old.filter { $0.at == old.first?.at }.map(\.address.address))
      {
        change.addresses = new.map(\.address.host)
      }
    }
    return change
  }

  /// One address of each family belongs to one node.
  private static func isSeveral(_ list: [ResolvedAddress]) -> Bool {
    list.count { $0.address.family == .ipv4 } > 1 || list.count { $0.address.family == .ipv6 } > 1
  }

  /// Every name has been looked up, or its lookup has failed.
  var isComplete: Bool {
    entries.allSatisfy { $0.question == nil || !$0.found.isEmpty || $0.failure != nil }
  }

  /// Where to ask the nodes. Each `--vault-addr` has its turn for one node after another: only the
  /// first places are asked, and a name with many addresses must not take them all.
  var places: [NodePlace] {
    // Two names can lead to one node. It is always found through the first of them, whatever the
    // order of their addresses.
    var all: [NodePlace] = []
    let lists = entries.map { entry in
      let start = all.count
      for place in self.places(of: entry) {
        if let place = Self.distinct(place, from: all) { all.append(place) }
      }
      return all[start...]
    }
    var places: [NodePlace] = []
    for turn in 0..<(lists.map(\.count).max() ?? 0) {
      for list in lists where turn < list.count { places.append(list[list.startIndex + turn]) }
    }
    return places
  }

  /// The place of the published node if no answer has its address any more. If its name now stands
  /// for several nodes, clients must reach this one by its address.
  func renewed(_ place: NodePlace) -> NodePlace {
    guard case .known(let endpoint) = place.endpoint, let ip = endpoint.addresses.first,
      let address = SocketAddress(numeric: ip, port: 0),
      let entry = entries.first(where: { entry in
        entry.severalAt != nil && entry.address.target == endpoint.target
      })
    else { return place }
    let whole = entry.address.target
    guard place.node.target == self.place(whole, endpoint: whole, nil, ip).node.target,
      let target = RedirectTarget(scheme: whole.scheme, host: ip, port: whole.port)
    else { return place }
    return self.place(target, endpoint: whole, [ResolvedAddress(address: address, name: nil)], ip)
  }

  private func places(of entry: Entry) -> [NodePlace] {
    let target = entry.address.target
    guard entry.question != nil else { return [place(target, endpoint: target, nil, target.host)] }
    guard let first = entry.found.first, !isTakenOver(entry) else {
      let state = entry.failure.map { HealthState.unreachable($0) } ?? .unknown
      return [NodePlace(ActiveNode(target: target, name: target.origin), .missing(state))]
    }
    guard entry.severalAt != nil else {
      let current = entry.found.filter { $0.at == first.at }.map(\.address)
      return [place(target, endpoint: target, current, first.address.address.host)]
    }
    return family(entry.found.map(\.address)).compactMap { found in
      RedirectTarget(scheme: target.scheme, host: found.address.host, port: target.port).map {
        place($0, endpoint: target, [found], found.address.host)
      }
    }
  }

  /// The name has no address any more, and its last ones now belong to another name, as when a pod
  /// is gone. Otherwise clients of the node there would be sent to a name that does not exist.
  private func isTakenOver(_ entry: Entry) -> Bool {
    guard entry.failure != nil else { return false }
    let port = entry.address.target.port
    let taken = entries.filter { $0.failure == nil && $0.address.target.port == port }
      .flatMap { other in other.found.filter { $0.at == other.found.first?.at } }
    return entry.found.filter { $0.at == entry.found.first?.at }.allSatisfy { known in
      taken.contains { $0.address.address == known.address.address }
    }
  }

  /// The addresses of one family, so that a host with both is asked once: the family that the
  /// resolver prefers (RFC 6724), unless only the other one has several.
  private func family(_ found: [ResolvedAddress]) -> [ResolvedAddress] {
    let preferred = found.filter { $0.address.family == found.first?.address.family }
    let others = found.filter { $0.address.family != found.first?.address.family }
    return preferred.count > 1 || others.count < 2 ? preferred : others
  }

  private func place(
    _ target: RedirectTarget, endpoint: RedirectTarget, _ found: [ResolvedAddress]?, _ ip: String
  ) -> NodePlace {
    let addresses = endpoint.isNumeric ? [] : (found ?? []).map(\.address.host)
    let endpoint = NodePlace.Endpoint.known(NodeEndpoint(endpoint, addresses: addresses))
    let node = ActiveNode(target: target, name: target.origin)
    guard let template else { return NodePlace(node, endpoint) }
    // The node's name: the host, or if that is an address, the address's name.
    let called = target.isNumeric ? found?.first?.name : target.host
    let name = called.map { String($0.prefix { $0 != "." }) }
    guard let filled = template.target(name: name, ip: ip, of: target) else {
      let reason =
        name == nil
        ? "its address has no name in reverse DNS, which {node} in --target-template needs"
        : "--target-template gives no usable target for its name"
      return NodePlace(node, endpoint, refusal: Rejection(.address, reason))
    }
    return NodePlace(ActiveNode(target: filled, name: target.origin), endpoint)
  }

  /// Of two nodes with one target, clients can reach only the first. The second is shown with its
  /// own address and the reason.
  private static func distinct(_ place: NodePlace, from others: [NodePlace]) -> NodePlace? {
    guard let first = others.first(where: { $0.node.target == place.node.target }) else {
      return place
    }
    guard case .known(let endpoint) = place.endpoint,
      let target = RedirectTarget(
        scheme: endpoint.target.scheme, host: endpoint.addresses.first ?? endpoint.target.host,
        port: endpoint.target.port),
      !others.contains(where: { $0.node.target == target })
    else { return nil }
    return NodePlace(
      ActiveNode(target: target, name: place.node.name), place.endpoint,
      refusal: Rejection(
        .address, "\(place.node.target.authority) is already the target of \(first.node.name)"))
  }
}
