import Glibc
import Synchronization
import Sys

/// Looks names up on threads of their own, because resolvers block. At most `threadsMax` lookups
/// run at once; others queue, since Consul may list a thousand nodes.
///
/// No thread is ever joined: when the process exits, open lookups end with it.
final class Resolver: Sendable {
  typealias Finished = (query: DNSQuery, result: DNSResult)

  static let threadsMax = 16
  /// The most queries that may wait for a thread. If more arrive, the oldest fails. The limit is
  /// twice as many names as Consul may list, so the oldest query is probably for a name that Consul
  /// no longer lists.
  static let waitingMax = 2 * ServiceEntry.instancesMax

  private struct State {
    /// The queries that wait for a thread. Empty while fewer than `threadsMax` threads run.
    var waiting: [DNSQuery] = []
    var threads = 0
    var finished: [Finished] = []

    /// Whether to start a thread for the query; if not, it is queued.
    mutating func admit(_ query: DNSQuery) -> Bool {
      guard threads < Resolver.threadsMax else {
        waiting.append(query)
        if waiting.count > Resolver.waitingMax {
          let oldest = waiting.removeFirst()
          finished.append((oldest, oldest.failure("too many names wait for their lookup")))
        }
        return false
      }
      threads += 1
      return true
    }

    /// The next query for a thread that has finished one; nil if the thread has to end.
    mutating func next() -> DNSQuery? {
      guard waiting.isEmpty else { return waiting.removeFirst() }
      threads -= 1
      return nil
    }
  }

  private let state = Mutex(State())
  private let waker: Waker
  private let resolve: @Sendable (DNSQuery) -> DNSResult

  /// - Parameters:
  ///   - waker: wakes the loop that calls `takeFinished`.
  ///   - resolve: resolves one query, and may block.
  init(
    waking waker: Waker, resolve: @escaping @Sendable (DNSQuery) -> DNSResult = { $0.resolve() }
  ) {
    self.waker = waker
    self.resolve = resolve
  }

  /// Starts a lookup. `takeFinished` returns its result once.
  func start(_ query: DNSQuery) {
    guard state.withLock({ $0.admit(query) }) else { return }
    do throws(SystemError) {
      let thread = try NamedThread(named: "lookup") { [self] in work(from: query, resolve) }
      thread.detach()
    } catch {
      work(from: query) { $0.failure("\(error)") }
    }
  }

  func takeFinished() -> [Finished] {
    state.withLock { state in
      defer { state.finished = [] }
      return state.finished
    }
  }

  private func work(from first: DNSQuery, _ resolve: (DNSQuery) -> DNSResult) {
    var next: DNSQuery? = first
    while let query = next {
      let result = resolve(query)
      next = state.withLock { state in
        state.finished.append((query, result))
        return state.next()
      }
      waker.wake()
    }
  }
}

struct DNSQuery: Hashable, Sendable {
  /// A name, or an address, which resolves to itself.
  let host: String
  /// Whether to look up each address in reverse DNS as well.
  let wantsNames: Bool
}

struct ResolvedAddress: Hashable, Sendable {
  let address: SocketAddress
  /// The name from reverse DNS. Nil if the address has no name, or none was requested.
  var name: String?
  /// Whether the resolved name is this host's own, and has several addresses that are all local.
  var isOfOwnName = false
}

/// The addresses of a name, or the resolver's reason why it has none.
typealias DNSResult = Result<[ResolvedAddress], OutboundFailure>

extension DNSQuery {
  /// The most addresses that are kept for one name. This host's own name has no limit.
  static let addressesMax = 64

  /// Uses getaddrinfo(3), as other programs on this machine do. It blocks for as long as
  /// resolver(5) says: ten seconds by default if no name server responds, longer with several.
  func resolve() -> DNSResult {
    // All zeros is the default of each hint (getaddrinfo(3)).
    var hints = unsafe addrinfo()
    unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    let code = unsafe getaddrinfo(host, nil, &hints, &list)
    guard code == 0 else {
      // gai_strerror(3) returns a constant text.
      let text =
        code == EAI_SYSTEM
        ? "\(SystemError("getaddrinfo", code: errno))" : unsafe String(cString: gai_strerror(code))
      return failure(text)
    }
    defer { unsafe freeaddrinfo(list) }
    var found: [ResolvedAddress] = []
    var entries: [SocketAddress: UnsafeMutablePointer<addrinfo>] = unsafe [:]
    var next = unsafe list
    while let info = unsafe next {
      // `ai_addr` is null or a sockaddr of its family's size (getaddrinfo(3)).
      if let address = unsafe info.pointee.ai_addr.flatMap({ unsafe SocketAddress(sockaddr: $0) }),
        unsafe entries[address] == nil
      {
        unsafe entries[address] = info
        found.append(ResolvedAddress(address: address, name: nil))
      }
      unsafe next = info.pointee.ai_next
    }
    if found.isEmpty { return failure("it has no address") }
    var usable = interpret(found, hostName: hostName()) { LocalHosts.current().names }
    for index in usable.indices where wantsNames {
      // The entries are valid until this function frees the list.
      usable[index].name = unsafe entries[usable[index].address].flatMap { unsafe Self.name($0) }
    }
    return .success(usable)
  }

  /// Drops link-local addresses if there are others, and marks the addresses of this host's own
  /// name.
  ///
  /// The mark means that all the addresses are one node's. Without it, they would look like several
  /// nodes: nss-myhostname and systemd-resolved give the host's name every local address, even a
  /// container bridge's. No other name is marked: even with only local addresses, it may stand for
  /// a load balancer or several nodes.
  ///
  /// - Parameter interfaces: returns this host's current addresses. They are not cached, because a
  ///   bridge can appear at any time.
  func interpret(
    _ found: [ResolvedAddress], hostName: String, interfaces: () -> Set<String>
  ) -> [ResolvedAddress] {
    let routable = found.filter { !$0.address.isLinkLocal }
    let usable = routable.isEmpty ? found : routable
    let ownName = hostName.lowercased()
    let isOwnName = [ownName, String(ownName.prefix { $0 != "." })].contains(host.lowercased())
    let others = usable.map(\.address).filter { !$0.isLoopback }
    guard isOwnName, usable.count > 1, !others.isEmpty,
      interfaces().isSuperset(of: others.map(\.host))
    else { return Array(usable.prefix(Self.addressesMax)) }
    return usable.map { ResolvedAddress(address: $0.address, name: $0.name, isOfOwnName: true) }
  }

  func failure(_ reason: String) -> DNSResult {
    .failure(OutboundFailure(kind: .unresolved, reason: "\(host): \(reason)"))
  }

  private static func name(_ info: UnsafeMutablePointer<addrinfo>) -> String? {
    var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
    // `ai_addrlen` is the length of `ai_addr`. getnameinfo(3) ends the text with NUL within the
    // buffer.
    let code = unsafe getnameinfo(
      info.pointee.ai_addr, info.pointee.ai_addrlen, &text, socklen_t(text.count), nil, 0,
      NI_NAMEREQD)
    return code == 0 ? String(untilNUL: text) : nil
  }
}
