import RelaySimulation
import Testing

/// Each step of the world also fails if the loop does not come to rest.
struct OpeningTests {
  let world: RelayWorld
  let client: RelayClient

  init() throws {
    world = try RelayWorld()
    try world.publish(world.nodes[0])
    client = try world.connect()
  }

  @Test(arguments: ["PROXY", "\r\n\r\n\0\r\nQUIT\n"], 1...12)
  func aProxySignatureReachesNoNode(signature: String, partLength: Int) throws {
    var rest = Array(signature.utf8)[...]
    while !rest.isEmpty {
      #expect(!client.isDisconnected)
      try world.begin(client, with: rest.prefix(partLength))
      rest = rest.dropFirst(partLength)
    }
    #expect(world.closes == ["proxy_header": 1])
    #expect(client.node == nil)
  }

  @Test(arguments: [("P", "OST"), ("P", "UT"), ("PRO", "PFIND"), ("\r\n", "GET")])
  func aRequestThatBeginsLikeASignatureIsRelayed(start: String, rest: String) throws {
    try world.begin(client, with: start.utf8)
    try world.begin(client, with: rest.utf8)
    #expect(client.node === world.nodes[0])
    try world.request(by: client)
    #expect(client.isServed)
  }

  @Test func singleBytesAreRelayedAfterTheWait() throws {
    for byte in "POS".utf8 { try world.begin(client, with: [byte]) }
    #expect(client.node === world.nodes[0])
  }

  @Test func anUndecidedStartEndsWithTheHandshakeTimeout() throws {
    try world.advance(by: .seconds(9))
    try world.begin(client, with: "P".utf8)
    #expect(!client.isDisconnected)
    try world.advance(by: .milliseconds(1100))
    #expect(world.closes == ["handshake_timeout": 1])
  }

  @Test func anUndecidedStartEndsWithItsStream() throws {
    try world.begin(client, with: "P".utf8)
    try world.close(client)
    #expect(world.closes == ["proxy_header": 1])
  }
}
