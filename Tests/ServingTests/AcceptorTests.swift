@testable import Serving
import Sys
import Telemetry
import Testing

struct AcceptorTests {
  private final class Sink: ConnectionSink {
    let now = MonotonicTime.now()
    var onOpen = {}

    func open(_ socket: consuming StreamSocket, from address: SocketAddress, listener: Int) {
      onOpen()
    }

    func evict() -> Bool { false }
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
