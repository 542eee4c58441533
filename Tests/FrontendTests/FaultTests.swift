import HTTP1
import Sys
import Testing

@testable import Frontend
@testable import Serving

/// Tests that a broken invariant closes only the connection on which it occurs.
struct FaultTests {
  private func fixture(
    traps: Bool = false, change: (inout FrontendLimits) -> Void = { _ in }
  ) throws -> WorkerFixture {
    try WorkerFixture(faults: Faults(traps: traps), change: change) { MisbehavingResponder() }
  }

  @Test(arguments: ["/too-long", "/hold"])
  func aResponderThatMisbehavesCostsOneConnection(path: String) throws {
    let fixture = try fixture()
    let bystander = try fixture.connect()
    let victim = try fixture.connect()
    let second = try fixture.connect()
    #expect(try fixture.send(bystander, "/ok").hasPrefix("HTTP/1.1 200"))
    #expect(try fixture.send(victim, path) == "")
    #expect(fixture.internalErrors == 1)
    #expect(try fixture.send(second, path) == "")
    #expect(fixture.internalErrors == 2)
    #expect(fixture.worker.context.log.reportedFaults.count == 1)
    #expect(try fixture.send(bystander, "/ok").hasPrefix("HTTP/1.1 200"))
    #expect(fixture.worker.connections.count == 1)
    #expect(fixture.worker.context.buffers.blocksLent == 0)
    #expect(fixture.worker.context.buffers.isClean)
  }

  @Test func aFaultTrapsIfTrappingIsEnabled() async {
    await #expect(processExitsWith: .failure) {
      let fixture = try WorkerFixture(faults: Faults(traps: true)) { MisbehavingResponder() }
      _ = try fixture.send(try fixture.connect(), "/too-long")
    }
  }

  @Test func anUnreadResponseEndsItsConnection() throws {
    let fixture = try fixture { $0.buffers.unsentBytesMax = 200 }
    #expect(try fixture.send(try fixture.connect(), "/ok") == "")
    #expect(fixture.closed(.overflow) == 1)
    #expect(fixture.internalErrors == 0)
    #expect(fixture.worker.connections.count == 0)
  }

  @Test func aConnectionIsRemovedOnce() throws {
    let fixture = try fixture()
    let client = try fixture.connect()
    #expect(try fixture.send(client, "/ok").hasPrefix("HTTP/1.1 200"))
    let connection = try #require(fixture.worker.connections.all.last)
    for _ in 0..<2 { fixture.worker.with(connection) { $0.close(.reset) } }
    #expect(fixture.closed(.reset) == 1)
    #expect(fixture.group.capacity.slots.inUse == 0)
  }

  @Test func nothingIsReadOrWrittenAfterTheEnd() throws {
    let fixture = try fixture()
    let client = try fixture.connect()
    #expect(try fixture.send(client, "/ok").hasPrefix("HTTP/1.1 200"))
    let connection = try #require(fixture.worker.connections.all.last)
    connection.transport.end()
    let written: Void? = connection.transport.write(atLeast: 1) { $0.append(1) }
    #expect(written == nil)
    #expect(connection.transport.unsentBytes == 0)
    #expect(fixture.worker.context.buffers.faults.take() != nil)
    connection.transport.becomeReadable()
    connection.transport.beginSlice(fixture.worker.context.limits.budget)
    guard
      case .failed(.internalError, nil) = connection.transport.read(into: connection.exchange.input)
    else {
      Issue.record("bytes after the end were read")
      return
    }
    #expect(fixture.worker.context.buffers.faults.take() != nil)
  }
}
