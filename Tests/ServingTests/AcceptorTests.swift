import Glibc
import Telemetry
import Testing

@testable import Serving
@testable import Sys

struct AcceptorTests {
  private final class Sink: ConnectionSink {
    let now = MonotonicTime.now()
    var onOpen = {}

    func open(_ socket: consuming StreamSocket, from address: SocketAddress, listener: Int) {
      onOpen()
    }

    func evict() -> Bool { false }
  }

  /// A loop without idle connections is ready at once, while another one spreads its closes.
  @Test func anActivatedSocketIsServedUntilEveryLoopIsReady() throws {
    let loopback = try #require(SocketAddress(numeric: "127.0.0.1", port: 0))
    let systemds = try ListeningSocket(binding: loopback, dualStack: false, backlog: 8)
    let activated = ActivatedSocket(dup(systemds.fileDescriptor), name: "http")
    let group = try LoopGroup(
      "public", sockets: [try ListeningSocket(activated, backlog: 8)], loops: 2, slots: 8,
      lifecycle: Lifecycle(log: .silent), log: .silent)
    let acceptors = try group.controls.map {
      try Acceptor(group, control: $0, poller: try Poller(), batch: 1)
    }
    let sink = Sink()
    acceptors[0].stop(into: sink)
    acceptors[1].stop(at: sink.now + .seconds(5))
    acceptors[1].runTimers(into: sink)
    #expect(acceptors.map(\.isStopped) == [false, false])
    acceptors[1].stop(into: sink)
    acceptors[0].runTimers(into: sink)
    #expect(acceptors.map(\.isStopped) == [true, true])
  }

  @Test func aConnectionThatHasLeftTheBacklogDoesNotCountAgainstIt() throws {
    let loopback = try #require(SocketAddress(numeric: "127.0.0.1", port: 0))
    let listener = try ListeningSocket(
      binding: loopback, dualStack: false, backlog: 8, buffers: nil)
    let group = try LoopGroup(
      "public", sockets: [listener], loops: 1, slots: 8, lifecycle: Lifecycle(log: .silent),
      log: .silent)
    let poller = try Poller()
    let acceptor = try Acceptor(group, control: group.controls[0], poller: poller, batch: 1)
    let sink = Sink()
    func acceptOne() throws {
      let client = try StreamSocket(connectingTo: listener.address)
      while !listener.isReadable { _ = try poller.wait(milliseconds: 60_000) }
      acceptor.accept(from: 0, into: sink)
      _ = consume client
    }

    // Another loop measures the backlog right after this one's accept(2).
    sink.onOpen = { group.shutdown.loopIsReady(backlog: 1) }
    try acceptOne()
    #expect(!group.shutdown.mayClose(backlog: 1))

    sink.onOpen = {}
    try acceptOne()
    #expect(group.shutdown.mayClose(backlog: 1))
  }
}
