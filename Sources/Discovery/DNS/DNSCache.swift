import Redirect
import Sys

/// The addresses of every host name that discovery uses. `Inventory` owns the cache, and `Driver`
/// runs the cache's lookups in a `Resolver`. libcurl is not left to resolve names, because some of
/// its versions stop all transfers while a lookup hangs.
///
/// Terms in this folder's identifiers:
/// - A *dialed* name is one that discovery connects to.
/// - A *shared* name has a separate node at each address, as a Kubernetes headless service has.
/// - An *own* name is this host's name, if it resolves to several local addresses. It is one node.
/// - `pinned` gives the addresses that a request tries. It is unrelated to `--cluster-id`.
struct DNSCache {
  /// A connection tries at most this many addresses of a name. This host's own name has no limit.
  private static let addressesMax = 4

  private var names: [String: ResolvedName] = [:]
  private var running: Set<String> = []
  /// Endpoints whose last probe failed, except the target's. Their addresses are forgotten as soon
  /// as DNS omits them.
  private var failing: Set<NodeEndpoint> = []
  /// Whether `--target-template` needs reverse DNS lookups of the nodes' addresses.
  private let wantsNames: Bool
  private let context: SourceContext

  init(wantsNames: Bool, _ context: SourceContext) {
    self.wantsNames = wantsNames
    self.context = context
  }

  subscript(host: String) -> ResolvedName { names[host] ?? ResolvedName() }

  var isComplete: Bool { names.values.allSatisfy { $0.isComplete && !$0.isChoosingFamily } }
  var addresses: [String: [SocketAddress]] { names.mapValues { $0.current.map(\.address) } }
  var nextAt: MonotonicTime? {
    names.lazy.filter { !running.contains($0.key) }.compactMap(\.value.dueAt).min()
  }

  var facts: [String: Facts.Name] {
    let pairs = names.map { host, name in
      (
        host,
        Facts.Name(
          addresses: pinned(host), isComplete: name.isComplete, hasFailed: name.failure != nil)
      )
    }
    return Dictionary(uniqueKeysWithValues: pairs)
  }

  /// The IP addresses that a request to `host` tries; empty if none is known.
  func pinned(_ host: String) -> [String] {
    let hosts = self[host].current.map(\.address.host)
    if self[host].isOwn { return hosts }
    // If the name stands for several nodes, sort the addresses, so that round-robin DNS does not
    // look like a change.
    return Array((self[host].isShared ? hosts.sorted() : hosts).prefix(Self.addressesMax))
  }

  /// Returns `member` with the addresses of its URL's host filled in, if it has none yet.
  func pinned(_ member: Member) -> Member {
    guard let url = member.knownEndpoint?.target, member.knownEndpoint?.addresses == [],
      !url.isNumeric
    else { return member }
    var member = member
    let addresses = pinned(url.host)
    member.endpoint =
      addresses.isEmpty
      ? .unresolved(self[url.host].failure) : .known(NodeEndpoint(url, addresses: addresses))
    return member
  }

  /// Sets the names to keep resolved. Discovery connects to those in `dialed`.
  mutating func replace(dialed: Set<String>, others: Set<String>, reported: Set<String>) {
    names = Dictionary(
      uniqueKeysWithValues: dialed.union(others).map { host in
        var name = self[host]
        let wasDialed = name.isDialed
        name.isDialed = dialed.contains(host)
        name.isReported = reported.contains(host)
        if name.isDialed, !wasDialed { name.dueAt = .zero }
        return (host, name)
      })
    failing = failing.filter { endpoint in
      self[endpoint.target.host].onePerNode.contains {
        endpoint.addresses.contains($0.address.host)
      }
    }
  }

  /// The lookups to start now. The caller passes each result to `update`.
  mutating func due(now: MonotonicTime) -> [DNSQuery] {
    let due = names.filter {
      $0.value.isDue(at: now) && !running.contains($0.key)
    }
    return due.keys.sorted().map { host in
      running.insert(host)
      names[host]?.dueAt = nil
      return DNSQuery(host: host, wantsNames: wantsNames && self[host].isDialed)
    }
  }

  /// The names of this host that resolve to several local addresses.
  var ownNames: [String] { names.filter(\.value.isOwn).map(\.key) }

  mutating func prefer(_ addresses: [String]?, of host: String) {
    names[host]?.preferred = addresses
  }

  mutating func resolveAll() { for host in names.keys { names[host]?.dueAt = .zero } }

  mutating func resolveSoon(_ host: String, now: MonotonicTime) {
    names[host]?.resolveSoon(now: now)
  }

  mutating func update(_ result: DNSResult, of host: String, now: MonotonicTime) {
    running.remove(host)
    guard let old = names[host] else { return }
    names[host]?.update(result, now: now, random: context.random())
    for endpoint in failing where endpoint.target.host == host {
      _ = names[host]?.forget(endpoint.addresses)
    }
    if old.isDialed { log(host, from: old, to: self[host]) }
  }

  /// Updates the cache from a probe's result. An address that has left DNS and stopped responding
  /// is forgotten, because it may be reassigned to another cluster's node.
  ///
  /// - Returns: whether the set of addresses to probe may have changed.
  mutating func observe(_ probe: ProbeOutcome, now: MonotonicTime) -> Bool {
    let host = probe.endpoint.target.host
    let addresses = probe.endpoint.addresses
    let hasFailed = !probe.report.state.isVaultRunning
    let hasNewFamily = names[host]?.recordProbe(at: addresses, responds: !hasFailed) ?? false
    // Resolve the name again after a failure, because the node may have a new address. Do so too
    // while there is no target, because the active node may be at an unknown address.
    if hasFailed || probe.current == nil { resolveSoon(host, now: now) }
    // The target's address is kept even after a failure: the target is still probed, and may
    // recover.
    guard hasFailed, probe.endpoint != probe.current else {
      failing.remove(probe.endpoint)
      return hasNewFamily
    }
    failing.insert(probe.endpoint)
    let isForgotten = names[host]?.forget(addresses) ?? false
    return hasNewFamily || isForgotten
  }

  private func log(_ host: String, from old: ResolvedName, to new: ResolvedName) {
    if new.isReported, let failure = new.failure, old.failure == nil {
      context.log.warning(
        .dnsFailed, "cannot resolve a name; keeping its known addresses",
        metadata: ["name": "\(host)", "reason": "\(sanitized(failure))"])
    } else if new.isReported, new.failure == nil, old.failure != nil {
      context.log.warning(.dnsRecovered, "a name resolves again", metadata: ["name": "\(host)"])
    }
    if Set(new.lastResponse.map(\.address)) != Set(old.lastResponse.map(\.address)) {
      let addresses = new.lastResponse.map(\.address.host).joined(separator: " ")
      context.log.info(
        .dnsChanged, "a name's addresses changed",
        metadata: ["name": "\(host)", "addresses": "\(addresses)"])
    }
  }
}
