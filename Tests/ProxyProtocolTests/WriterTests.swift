import ProxyProtocol
import Sys
import Testing

@Test(
  "A written header is read back as its source, whatever the destination's family",
  arguments: [ProxyHeader.Version.v1, .v2], ["192.0.2.7", "2001:db8::7"])
func writtenHeader(version: ProxyHeader.Version, host: String) throws {
  let source = try #require(SocketAddress(numeric: host, port: 40_000))
  for destination in ["198.51.100.1", "2001:db8::1", "none"] {
    let written = version.header(from: source, to: SocketAddress(numeric: destination, port: 443))
    let header = ProxyHeader(version: version, command: .proxy, source: source)
    #expect(parse(written) == .complete(header, consumed: written.count))
  }
}

@Test("Version 1 is the line of the specification")
func writtenLine() {
  let line = ProxyHeader.Version.v1.header(
    from: SocketAddress(ipv4: 0xC0A8_0001, port: 56324),
    to: SocketAddress(ipv4: 0xC0A8_000B, port: 443))
  #expect(line == bytes("PROXY TCP4 192.168.0.1 192.168.0.11 56324 443\r\n"))
}
