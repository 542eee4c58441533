import Sys
import Testing

struct PerClientSemaphoreTests {
  @Test func anIPv6ClientIsItsWholeNetwork() throws {
    let connections = PerClientSemaphore(1)
    func acquire(_ text: String) throws -> Bool {
      connections.tryAcquire(try #require(SocketAddress(numeric: text, port: 1)))
    }
    #expect(try acquire("2001:db8::1"))
    #expect(try !acquire("2001:db8::ffff:2"))
    #expect(try acquire("2001:db8:0:1::1"))
    #expect(try acquire("192.0.2.1"))
    #expect(try acquire("192.0.2.2"))
    #expect(try !acquire("::ffff:192.0.2.1"))
    connections.release(try #require(SocketAddress(numeric: "2001:db8::1", port: 2)))
    #expect(try acquire("2001:db8::2"))
    #expect(connections.inUse == 4)
  }

  @Test func withoutALimitNothingIsCounted() {
    let connections = PerClientSemaphore(0)
    let address = SocketAddress(ipv4: 1, port: 1)
    #expect(connections.tryAcquire(address))
    #expect(connections.tryAcquire(address))
    #expect(connections.inUse == 0)
  }
}
