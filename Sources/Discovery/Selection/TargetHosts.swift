import Glibc
package import Sys

// What `TargetGuard` needs to tell whether a target is this redirector itself.

/// The target names to resolve: their addresses tell whether a target is this redirector, and where
/// the passthrough port connects to.
///
/// Pure logic: the caller passes in times and does the lookups.
struct TargetHosts {
  /// The pause between two lookups of a name.
  static let interval = LocalHosts.interval

  private var lookups: [String: LookupSchedule] = [:]
  private var tried: Set<String> = []

  /// Sets the names to look up.
  mutating func replace(_ names: Set<String>) {
    lookups = lookups.filter { names.contains($0.key) }
    tried.formIntersection(names)
    for name in names where lookups[name] == nil { lookups[name] = .due(.zero) }
  }

  /// When the next lookup is due; nil if none is.
  var nextAt: MonotonicTime? { lookups.values.compactMap(\.dueAt).min() }

  var isComplete: Bool { tried.count == lookups.count }

  /// Whether a lookup of this name has ended.
  func hasTried(_ name: String) -> Bool { tried.contains(name) }

  /// The lookups that are due. The caller passes each query to `take`.
  mutating func due(now: MonotonicTime) -> [DNSQuery] {
    let names = lookups.filter { $0.value.dueAt.map { $0 <= now } ?? false }.keys.sorted()
    for name in names { lookups[name] = .running(again: false) }
    return names.map { DNSQuery(host: $0, wantsNames: false) }
  }

  /// Makes all lookups due now.
  mutating func resolveAgain(now: MonotonicTime) {
    for name in lookups.keys { lookups[name]?.hurry(to: now) }
  }

  mutating func resolveAgain(_ name: String, now: MonotonicTime) { lookups[name]?.hurry(to: now) }

  /// Notes that a lookup has ended.
  mutating func take(_ query: DNSQuery, now: MonotonicTime) {
    guard lookups[query.host] != nil else { return }
    tried.insert(query.host)
    lookups[query.host]?.settle(now: now, next: now + Self.interval)
  }
}

/// This machine's names and addresses at one moment.
package struct LocalHosts: Equatable, Sendable {
  /// How often they are read again, since addresses change.
  static let interval: Duration = .seconds(60)

  /// The host name in lower case, in full and its first label alone, and the addresses of all
  /// interfaces as text.
  package let names: Set<String>
  /// Why the addresses are missing; nil if they are complete.
  package let failure: SystemError?

  /// Asks the kernel over netlink, which a sandbox may forbid.
  package static func current() -> LocalHosts {
    var hosts: Set<String> = []
    var name = [CChar](repeating: 0, count: Int(HOST_NAME_MAX) + 1)
    // gethostname(2) does not write the last byte, which stays 0.
    if unsafe gethostname(&name, name.count - 1) == 0 {
      let whole = String(untilNUL: name).lowercased()
      hosts.insert(whole)
      hosts.insert(String(whole.prefix { $0 != "." }))
    }
    var list: UnsafeMutablePointer<ifaddrs>?
    guard unsafe getifaddrs(&list) == 0 else {
      return LocalHosts(names: hosts, failure: SystemError("getifaddrs", code: errno))
    }
    defer { unsafe freeifaddrs(list) }
    var next = unsafe list
    while let interface = unsafe next {
      // `ifa_addr` is null or a sockaddr of its family's size (getifaddrs(3)).
      if let address = unsafe interface.pointee.ifa_addr,
        let host = unsafe SocketAddress(sockaddr: address)?.host
      {
        hosts.insert(host)
      }
      unsafe next = interface.pointee.ifa_next
    }
    return LocalHosts(names: hosts, failure: nil)
  }
}
