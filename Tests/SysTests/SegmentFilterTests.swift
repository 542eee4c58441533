import Glibc
import Testing

@testable import Sys

/// Tests the filter in the kernel, with real connections on the loopback interface.
struct SegmentFilterTests {
  private static let busy = SocketAddress(ipv4: 0x7F00_0008, port: 0)
  private static let other = SocketAddress(ipv4: 0x7F00_0009, port: 0)

  private let hashes = AddressHashes()
  private let listener: ListeningSocket

  init() throws {
    listener = try Self.listen(SocketAddress(ipv4: 0x7F00_0001, port: 0))
  }

  private static func listen(_ address: SocketAddress) throws -> ListeningSocket {
    try ListeningSocket(binding: address, dualStack: false, backlog: 16)
  }

  /// Rows in which only the hashes of `address` are busy.
  private func rows(_ address: SocketAddress) -> [[Bool]] {
    hashes(address).map { busy in (0..<AddressHashes.valueCount).map { $0 == busy } }
  }

  private func filter(passing: Double = 0) -> SegmentFilter {
    SegmentFilter(hashes, .init(busy: rows(Self.busy), busyPassing: passing))
  }

  /// Whether the kernel accepts a connection from there.
  private func passes(_ source: SocketAddress, to other: ListeningSocket? = nil) throws -> Bool {
    try Attempt(from: source, to: other ?? listener).passes()
  }

  @Test func onlyABusyClientIsKeptOut() throws {
    #expect(filter().install(on: listener))
    #expect(try !passes(Self.busy))
    #expect(try passes(Self.other))
    SegmentFilter.remove(from: listener.number)
    #expect(try passes(Self.busy))
    SegmentFilter.remove(from: listener.number)
  }

  /// A busy client is not exempt: anybody can ask for health once.
  @Test(arguments: [0.0, 1]) func ofTheOthersOnlyTheExemptPass(busyPassing: Double) throws {
    let exempt = (0..<255).map { SocketAddress(ipv4: 0x7F00_0100 + $0, port: 0) }
    let rules = SegmentFilter.Rules(
      busy: rows(Self.busy), busyPassing: busyPassing, exempt: Set(exempt + [Self.busy]),
      othersPassing: 0)
    #expect(SegmentFilter(hashes, rules).install(on: listener))
    #expect(try !passes(Self.other))
    #expect(try passes(Self.busy) == (busyPassing == 1))
    #expect(try exempt.allSatisfy { try passes($0) })
  }

  @Test func aClosedOneKeepsEverybodyOut() throws {
    #expect(SegmentFilter.closed.install(on: listener))
    #expect(try !passes(Self.other))
  }

  /// By a process that was killed.
  @Test func aFilterThatWasLeftIsRemoved() throws {
    #expect(filter().install(on: listener))
    let next = try ListeningSocket(HandedSocket(dup(listener.number), name: "https"), backlog: 16)
    #expect(try passes(Self.busy, to: next))
  }

  @Test func whoIsConnectedGoesOn() throws {
    let client = try Attempt(from: Self.busy, to: listener)
    while !client.isConnected { sched_yield() }
    guard case .connection(let server, _) = listener.accept() else {
      Issue.record("no connection was accepted")
      return
    }
    #expect(filter().install(on: listener))
    let text = Array("hello".utf8)
    #expect(server.send(text.span) == .bytes(5))
    #expect(client.exchange(text) == text)
    let poller = try Poller()
    try poller.add(server.number, .read, token: 1)
    #expect(try poller.wait(milliseconds: 60_000) == 1)
    #expect(server.discard(10) == .bytes(5))
  }

  /// Half of all hashes are busy, in no order, which also gives the longest program.
  @Test func theKernelHashesIPv4AddressesAsWeDo() throws {
    let rows = (0..<AddressHashes.count).map { _ in
      (0..<AddressHashes.valueCount).map { _ in Bool.random() }
    }
    // Each filter replaces the one before.
    for _ in 0..<3 {
      #expect(SegmentFilter(hashes, .init(busy: rows, busyPassing: 0)).install(on: listener))
    }
    for _ in 0..<300 {
      let address = SocketAddress(ipv4: 0x7F00_0000 | .random(in: 1..<0xFF_FFFF), port: 0)
      let isBusy = zip(rows, hashes(address)).allSatisfy { row, place in row[place] }
      #expect(try passes(address) != isBusy, "\(address)")
    }
  }

  private static var hasIPv6: Bool {
    (try? listen(SocketAddress(ipv6High: 0, low: 1, port: 0))) != nil
  }

  /// No interface has these addresses, so that the answers get lost, and only a drop can be seen.
  @Test(.enabled(if: hasIPv6)) func theKernelHashesIPv6NetworksAsWeDo() throws {
    let listener = try Self.listen(SocketAddress(ipv6High: 0, low: 1, port: 0))
    for _ in 0..<300 {
      // 2000::/3 has all global unicast addresses.
      let network = UInt64.random(in: 0...UInt64.max) >> 3 | 1 << 61
      let (one, neighbour) = (
        SocketAddress(ipv6High: network, low: .random(in: 1...UInt64.max), port: 0),
        SocketAddress(ipv6High: network, low: .random(in: 1...UInt64.max), port: 0)
      )
      let rules = SegmentFilter.Rules(busy: rows(one), busyPassing: 0)
      #expect(SegmentFilter(hashes, rules).install(on: listener))
      #expect(try !passes(neighbour, to: listener), "\(one), \(neighbour)")
    }
  }

  @Test func aShareOfThePortsPasses() throws {
    #expect(filter(passing: 0.25).install(on: listener))
    var passed = 0
    for _ in 0..<400 {
      let first = try Attempt(from: Self.busy, to: listener)
      let source = try first.source
      let hasPassed = try first.passes()
      if hasPassed { passed += 1 }
      #expect(try passes(source) == hasPassed)
      #expect(hasPassed == (hashes.lot(of: source) < 0.25))
    }
    #expect((50...150).contains(passed))
  }

  @Test(.enabled(if: hasIPv6)) func theKernelDrawsLotsForIPv6AsWeDo() throws {
    let host = SocketAddress(ipv6High: 0, low: 1, port: 0)
    let listener = try Self.listen(host)
    #expect(SegmentFilter(hashes, .init(busy: rows(host), busyPassing: 0.5)).install(on: listener))
    for _ in 0..<100 {
      let attempt = try Attempt(from: host, to: listener)
      let lot = hashes.lot(of: try attempt.source)
      let hasPassed = try attempt.passes()
      #expect(hasPassed == (lot < 0.5))
    }
  }

  /// The owner of a large network could otherwise pass for another client, and make it busy.
  /// Where only the top bits differ, so would a mere product, whatever the seed.
  @Test func noTwoNetworksHaveTheSameHashesWithEverySeed() {
    let one = SocketAddress(ipv6High: 0x2001_0DB8_0000_0001, low: 1, port: 0)
    let other = SocketAddress(ipv6High: 0xA001_0DB8_8000_0001, low: 1, port: 0)
    #expect((0..<20).map { _ in AddressHashes() }.count { $0(one) == $0(other) } < 2)
  }

  @Test func nobodyCanChooseANetworkWithTheHashesOfAnother() {
    let (upper, lower): (UInt32, UInt32) = (0x2001_0DB8, 0x1234_5678)
    let own: UInt32 = 0x2A02_F1C3
    // Both have the same result if nothing but this factor is between the two halves.
    let chosen = (upper &- own) &* 0x9E37_79B1 &+ lower
    let victim = SocketAddress(ipv6High: UInt64(upper) << 32 | UInt64(lower), low: 1, port: 0)
    let twin = SocketAddress(ipv6High: UInt64(own) << 32 | UInt64(chosen), low: 1, port: 0)
    let same = (0..<100).count { _ in
      let hashes = AddressHashes()
      return hashes(victim) == hashes(twin)
    }
    #expect(same < 10)
  }
}

/// A client that has sent the first segment of a connection.
private struct Attempt: ~Copyable {
  private let listener: ListeningSocket
  private let dropsBefore: UInt32
  private let client: FileDescriptor

  /// - Parameter source: need not be an address of this machine if it is IPv6.
  init(from source: SocketAddress, to listener: ListeningSocket) throws {
    self.listener = listener
    dropsBefore = listener.drops
    let domain = source.family == .ipv4 ? AF_INET : AF_INET6
    let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue)
    client = FileDescriptor(owning: socket(domain, type, 0))
    let number = client.number
    if source.family == .ipv6 { Self.set(number, Int32(IPPROTO_IPV6), IPV6_FREEBIND, Int32(1)) }
    Self.set(number, SOL_SOCKET, SO_REUSEADDR, Int32(1))
    // Closes with a reset, so that the port can be used again at once.
    Self.set(number, SOL_SOCKET, SO_LINGER, linger(l_onoff: 1, l_linger: 0))
    // The pointers are valid during the calls.
    _ = unsafe try source.withSockaddr { (pointer, length) throws(SystemError) in
      try systemCall("bind") { unsafe bind(number, pointer, length) }
    }
    let result = unsafe try listener.address.withSockaddr { (pointer, length) throws(SystemError) in
      unsafe connect(number, pointer, length)
    }
    try #require(result == 0 || errno == EINPROGRESS)
  }

  private static func set<Value: BitwiseCopyable>(
    _ number: Int32, _ level: Int32, _ name: Int32, _ value: Value
  ) {
    var value = value
    // The kernel reads as many bytes as the value has.
    unsafe setsockopt(number, level, name, &value, socklen_t(MemoryLayout<Value>.size))
  }

  var isConnected: Bool {
    var information = tcp_info()
    var size = socklen_t(MemoryLayout<tcp_info>.size)
    // As above.
    unsafe getsockopt(client.number, Int32(IPPROTO_TCP), TCP_INFO, &information, &size)
    return information.tcpi_state == 1
  }

  /// Whether the kernel accepts the connection: waits until it is there or its segment is dropped.
  consuming func passes() throws -> Bool {
    let end = MonotonicTime.now() + .seconds(60)
    while listener.drops == dropsBefore {
      try #require(.now() < end, "the kernel has neither accepted nor dropped it")
      if isConnected {
        _ = listener.accept()
        return true
      }
      sched_yield()
    }
    #expect(!isConnected)
    return false
  }

  /// The client's address, with the port that it has.
  var source: SocketAddress {
    get throws {
      var storage = sockaddr_storage()
      var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
      // The kernel writes at most `length` bytes, and the storage has room for any address.
      let result = unsafe withUnsafeMutablePointer(to: &storage) { pointer in
        unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
          unsafe getsockname(client.number, address, &length)
        }
      }
      try #require(result == 0)
      return try #require(unsafe SocketAddress(sockaddr: &storage))
    }
  }

  /// Sends the bytes, and waits for as many.
  func exchange(_ bytes: [UInt8]) -> [UInt8] {
    var received = [UInt8](repeating: 0, count: bytes.count)
    var entry = pollfd(fd: client.number, events: Int16(POLLIN), revents: 0)
    // The arrays have `count` bytes.
    unsafe send(client.number, bytes, bytes.count, 0)
    unsafe poll(&entry, 1, 60_000)
    unsafe recv(client.number, &received, received.count, 0)
    return received
  }
}
