@testable import Discovery
import Glibc
import Synchronization
import Sys
import Testing

@Suite("The threads that look names up")
struct ResolverTests {
  @Test("Only a few names are looked up at the same time, but all in the end")
  func manyNames() throws {
    let gate = try Gate()
    let loop = TransferLoop()
    let lookups = Resolver(waking: loop.waker) { query in
      gate.pass()
      return query.failure("no response")
    }
    let hosts = (0...Resolver.threadsMax + Resolver.waitingMax).map { "n\($0).example" }
    for host in hosts { lookups.start(DNSQuery(host: host, wantsNames: false)) }
    gate.awaitArrivals(Resolver.threadsMax)
    // The queue has overflowed by one, so its oldest lookup has failed.
    var responded = lookups.takeFinished().map(\.query.host)
    #expect(responded == [hosts[Resolver.threadsMax]])
    gate.open(for: hosts.count)
    while responded.count < hosts.count {
      _ = loop.turn(timeout: .seconds(60))
      responded += lookups.takeFinished().map(\.query.host)
    }
    #expect(responded.sorted() == hosts.sorted())
    #expect(gate.mostAtOnce == Resolver.threadsMax)
  }

  @Test("Lookups by this machine's resolver")
  func live() throws {
    let found = try DNSQuery(host: "127.0.0.1", wantsNames: false).resolve().get()
    #expect(found.map(\.address.host) == ["127.0.0.1"])
    let response = DNSQuery(host: "no-such-name.invalid", wantsNames: false).resolve()
    guard case .failure(let failure) = response else {
      Issue.record("a name that does not exist has an address")
      return
    }
    #expect(failure.reason.hasPrefix("no-such-name.invalid: "))
  }
}

/// Makes threads wait until the test lets them pass.
private final class Gate: Sendable {
  private let arrivals: Pipe
  private let passes: Pipe
  private let inside = Mutex((now: 0, most: 0))

  init() throws {
    arrivals = try Pipe()
    passes = try Pipe()
  }

  /// The most threads that have waited at the same time.
  var mostAtOnce: Int { inside.withLock { $0.most } }

  func pass() {
    inside.withLock { count in
      count.now += 1
      count.most = max(count.most, count.now)
    }
    arrivals.write(1)
    passes.read(1)
    inside.withLock { $0.now -= 1 }
  }

  func awaitArrivals(_ count: Int) { arrivals.read(count) }

  func open(for count: Int) { passes.write(count) }
}

private struct Pipe: ~Copyable, Sendable {
  private let reader: FileDescriptor
  private let writer: FileDescriptor

  init() throws {
    var ends: [Int32] = [0, 0]
    // pipe(2) writes two descriptors, for which the array has room.
    guard unsafe pipe(&ends) == 0 else { throw SystemError("pipe", code: errno) }
    reader = FileDescriptor(owning: ends[0])
    writer = FileDescriptor(owning: ends[1])
  }

  /// Waits until `count` bytes have arrived.
  func read(_ count: Int) {
    var byte: UInt8 = 0
    for _ in 0..<count { #expect(unsafe Glibc.read(reader.rawValue, &byte, 1) == 1) }
  }

  func write(_ count: Int) {
    let bytes = [UInt8](repeating: 0, count: count)
    #expect(unsafe Glibc.write(writer.rawValue, bytes, count) == count)
  }
}
