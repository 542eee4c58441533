import HTTP1
import Redirect
import Testing

@Suite("The health document")
struct HealthTests {
  private let path = "/vault-redirector-health"

  @Test("Health is 200 with the keys of version 0.2 while the active node is known")
  func healthy() throws {
    let fixture = Fixture()
    fixture.cell.publish(try node("vault-a"))
    var status = DiscoveryStatus(source: .consul, state: .current)
    status.lastSuccess = fixture.clock.source.now()
    status.nodes = [NodeReport(name: "vault-a", address: "vault-a:8200", state: .active)]
    fixture.cell.report(status)
    fixture.clock.advance(by: .seconds(7))
    let response = fixture.send(.init(target: path))
    #expect(response.outcome == .responded(status: 200))
    let body = try #require(response.text.split(separator: "\r\n\r\n").last)
    #expect(
      body == """
        {"healthy":true,"application":"vault-redirector","version":"1.2.3",\
        "source":"https://example.com/source","consul_host_port":"127.0.0.1:8500",\
        "active_vault":"vault-a:8200","last_consul_poll":"2026-11-21T22:49:37Z",\
        "since":"2026-11-21T22:49:37Z","discovery":{"source":"consul","state":"current",\
        "age_seconds":7}}
        """)
    #expect(response.text.contains("\r\nContent-Length: \(body.utf8.count)\r\n"))
  }

  @Test("Health is 503 with null values while no node is known; a query string changes nothing")
  func unhealthy() {
    let fixture = Fixture(source: .probe)
    let response = fixture.send(.init(target: path + "?verbose=1"))
    #expect(response.outcome == .responded(status: 503))
    for part in [
      #""healthy":false"#, #""consul_host_port":null"#, #""active_vault":null"#,
      #""last_consul_poll":null"#, #""since":null"#, #""state":"starting","age_seconds":null"#,
    ] {
      #expect(response.text.contains(part))
    }
  }

  @Test("Health is 503 while the process is stopping, though a node is active")
  func stopping() throws {
    let fixture = Fixture()
    fixture.cell.publish(try node("vault-a"))
    let response = fixture.send(.init(target: path, isDraining: true))
    #expect(response.outcome == .responded(status: 503))
    #expect(response.text.contains(#""healthy":false"#))
    #expect(response.text.contains(#""stopping":true"#))
  }

  @Test("HEAD gets no body, other methods get 405, and no health request is held")
  func methods() {
    let fixture = Fixture()
    let head = fixture.send(.init(method: .head, target: path, mayHold: true))
    #expect(head.outcome.status == 503)
    #expect(head.text.hasSuffix("\r\n\r\n"))
    let post = fixture.send(.init(method: .post, target: path, mayHold: true))
    #expect(post.outcome == .responded(status: 405))
    #expect(post.text.contains("\r\nAllow: GET, HEAD\r\n"))
  }

  @Test(
    "Only the exact path serves health",
    arguments: [
      "/vault-redirector-healthy", "/vault-redirector-healt", "//vault-redirector-health",
    ])
  func otherPaths(target: String) throws {
    let fixture = Fixture()
    fixture.cell.publish(try node("a"))
    #expect(fixture.send(.init(target: target)).outcome.status == 307)
  }

  @Test("After the loss of an active node health stays 200 for the grace period, else it is 503")
  func grace() throws {
    let fixture = Fixture(grace: .seconds(15))
    let request = Fixture.Request(target: path)
    fixture.cell.publish(nil)
    #expect(fixture.send(request).outcome == .responded(status: 503))
    fixture.cell.publish(try node("a"))
    fixture.cell.publish(nil)
    fixture.clock.advance(by: .seconds(14))
    let inGrace = fixture.send(request)
    #expect(inGrace.outcome == .responded(status: 200))
    #expect(inGrace.text.contains(#""active_vault":null"#))
    #expect(inGrace.text.contains(#""in_grace":true"#))
    fixture.clock.advance(by: .seconds(1))
    #expect(fixture.send(request).outcome == .responded(status: 503))
  }

  @Test("Health names neither the other nodes nor an error, since every client can read it")
  func noTopology() {
    let fixture = Fixture()
    var status = DiscoveryStatus(source: .consul, state: .silent, lastError: "hidden error")
    status.nodes = [
      NodeReport(name: "hidden", address: "hidden:1", state: .sealed, reason: "hidden reason")
    ]
    fixture.cell.report(status)
    let text = fixture.send(.init(target: path)).text
    #expect(text.contains(#""discovery":{"source":"consul","state":"silent","age_seconds":null}"#))
    #expect(!text.contains("hidden"))
  }

  @Test(
    "Health becomes 503 when nothing was confirmed for too long, but redirects continue",
    arguments: [
      (.silent, false, 503), (.expired, false, 503), (.current, false, 200), (.current, true, 503),
    ] as [(DiscoveryStatus.State, Bool, Int)])
  func stale(state: DiscoveryStatus.State, othersRespond: Bool, expected: Int) throws {
    let fixture = Fixture(stale: .seconds(30))
    fixture.cell.publish(try node("a"))
    var status = DiscoveryStatus(source: .consul, state: state)
    status.lastKnown = fixture.clock.source.now()
    status.lastSuccess = status.lastKnown
    fixture.cell.report(status)
    let request = Fixture.Request(target: path)
    fixture.clock.advance(by: .seconds(29))
    if othersRespond {
      status.lastSuccess = fixture.clock.source.now()
      fixture.cell.report(status)
    }
    #expect(fixture.send(request).outcome == .responded(status: 200))
    fixture.clock.advance(by: .seconds(1))
    let response = fixture.send(request)
    #expect(response.outcome == .responded(status: expected))
    #expect(response.text.contains(#""stale":true"#) == (expected == 503))
    #expect(fixture.send(.init(target: "/v1/x")).outcome.status == 307)
    status.lastKnown = fixture.clock.source.now()
    fixture.cell.report(status)
    #expect(fixture.send(request).outcome == .responded(status: 200))
  }

  @Test("Withdrawing the active node begins the grace period, even if the node was stale")
  func graceAfterStale() throws {
    let fixture = Fixture(grace: .seconds(15), stale: .seconds(5))
    var status = DiscoveryStatus(source: .consul, state: .current)
    status.lastKnown = fixture.clock.source.now()
    fixture.cell.publish(try node("a"))
    fixture.clock.advance(by: .seconds(8))
    status.lastSuccess = fixture.clock.source.now()
    fixture.cell.report(status)
    #expect(fixture.send(.init(target: path)).outcome == .responded(status: 503))
    fixture.cell.publish(nil)
    #expect(fixture.send(.init(target: path)).outcome == .responded(status: 200))
  }
}
