import Sys
import Testing

@testable import Frontend

struct ConnectionLimitsTests {
  private func limits(_ change: (inout FrontendLimits) -> Void) -> ConnectionLimits {
    var limits = FrontendLimits()
    limits.capacity.connections = 2
    limits.capacity.heldRequests = 1
    change(&limits)
    return ConnectionLimits(limits.capacity, hasTLS: false, workers: [])
  }

  @Test func slotsAreLimited() {
    let slots = limits { _ in }.slots
    #expect(slots.tryAcquire() && slots.tryAcquire() && !slots.tryAcquire())
    slots.release()
    #expect(slots.tryAcquire() && slots.inUse == 2)
  }

  @Test func anIPv6ClientIsItsWholeNetwork() throws {
    let connections = limits { $0.capacity.connectionsPerClient = 1 }.connectionsPerClient
    func take(_ text: String) throws -> Bool {
      connections.tryAcquire(try #require(SocketAddress(numeric: text, port: 1)))
    }
    #expect(try take("2001:db8::1") && !take("2001:db8::ffff:2"))
    #expect(try take("2001:db8:0:1::1"))
    #expect(try take("192.0.2.1") && take("192.0.2.2") && !take("::ffff:192.0.2.1"))
    connections.release(try #require(SocketAddress(numeric: "2001:db8::1", port: 2)))
    #expect(try take("2001:db8::2"))
    #expect(connections.inUse == 4)
  }

  @Test func withoutALimitNobodyIsCounted() {
    let connections = limits { _ in }.connectionsPerClient
    let address = SocketAddress(ipv4: 1, port: 1)
    #expect(
      connections.tryAcquire(address) && connections.tryAcquire(address) && connections.inUse == 0)
  }
}
