@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Consul is unreachable or gives invalid responses")
struct OutageTests {
  @Test("After the stale limit, a node is active only once it says so again")
  func hung() throws {
    let fixture = try MachineFixture.probes(["a", "b"], staleLimit: .seconds(60))
    _ = fixture.due()
    fixture.probe(0, 200)
    fixture.probe(1, 429)
    // The thread hangs, so nothing is probed.
    fixture.clock.advance(by: .seconds(61))
    _ = fixture.due()
    #expect(fixture.node == nil)
    fixture.probe(1, 429)
    #expect(fixture.node == nil)
    fixture.probe(0, 200)
    #expect(fixture.node == "https://a:8200")
  }

  @Test(
    "Ten minutes without Consul: redirects continue, and the next response takes effect at once")
  func tenMinutes() throws {
    let fixture = try MachineFixture.consul(staleLimit: .zero)
    try fixture.consul(consulResponse(entry("a")))
    let respondedAt = fixture.clock.now
    var attempts = 0
    while fixture.clock.now.monotonic - respondedAt.monotonic < .seconds(600) {
      try fixture.consulFails()
      attempts += 1
      #expect(fixture.node == "a")
      #expect(fixture.status.state == .silent)
      #expect(fixture.status.lastSuccess == respondedAt)
    }
    // With jitter at 0.5, attempts end up 7.5 s apart: neither a flood nor a long pause.
    #expect((80...100).contains(attempts))
    try fixture.consul(consulResponse(entry("b")))
    #expect(fixture.node == "b")
    #expect(fixture.status.state == .current)
  }

  @Test("The stale limit ends redirects, and the next response starts them again")
  func limit() throws {
    let fixture = try MachineFixture.consul(staleLimit: .seconds(300))
    try fixture.consul(consulResponse(entry("a")))
    try fixture.consulFails()
    fixture.clock.advance(by: .seconds(299))
    _ = fixture.due()
    #expect(fixture.node == "a")
    fixture.clock.advance(by: .seconds(1))
    _ = fixture.due()
    #expect(fixture.node == nil)
    #expect(fixture.status.state == .expired)
    #expect(fixture.logged.lines(containing: "error discovery_expired").count == 1)
    fixture.machine.handle(
      .success(consulResponse(entry("a"))), of: .consul, now: fixture.clock.now)
    #expect(fixture.node == "a")
  }

  @Test("Without an active node, reaching the stale limit is not logged")
  func limitWithoutNode() throws {
    let fixture = try MachineFixture.consul(staleLimit: .seconds(300))
    try fixture.consul(consulResponse(""))
    try fixture.consulFails()
    fixture.clock.advance(by: .seconds(300))
    _ = fixture.due()
    #expect(fixture.status.state == .expired)
    #expect(fixture.logged.lines(containing: "discovery_expired").isEmpty)
  }

  @Test("A blocking query lasts for half the stale limit at most")
  func wait() throws {
    let fixture = try MachineFixture.consul(staleLimit: .seconds(8))
    try fixture.consul(consulResponse(entry("a")))
    #expect(try fixture.nextQuery().url.hasSuffix("&wait=4000ms"))
  }

  @Test(
    "If a server has no leader, or has lost contact with it, the leader is queried instead",
    arguments: [
      ("x-consul-knownleader", "false"), ("x-consul-lastcontact", "10001"),
      ("x-consul-lastcontact", "4294967296"), ("x-consul-lastcontact", "99999999999999999999"),
      ("x-consul-lastcontact", "-1"), ("x-consul-lastcontact", "never"),
    ])
  func oldResponse(field: String, value: String) throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(consulResponse(entry("a")))
    var old = consulResponse(entry("b"))
    old.fields[field] = value
    try fixture.consul(old)
    #expect(fixture.node == "a")
    let repeated = try fixture.consul(old)
    #expect(repeated.url == "http://127.0.0.1:8500/v1/health/service/vault")
    #expect(fixture.node == "b")
    #expect(try fixture.nextQuery().url.contains("?stale&index="))
  }

  @Test(
    "Without a leader, an old response is used only if nothing better is known"
  )
  func noLeader() throws {
    let fixture = try MachineFixture.consul(staleLimit: .seconds(60))
    var old = consulResponse(entry("a"))
    old.fields["x-consul-knownleader"] = "false"
    var refusal = OutboundResponse(status: 500)
    refusal.body = Array("No cluster leader".utf8)
    try fixture.consul(old)
    #expect(fixture.node == nil)
    try fixture.consul(refusal)
    #expect(fixture.node == "a")
    #expect(fixture.status.state == .silent)
    let error = try #require(fixture.status.lastError)
    for part in ["127.0.0.1:8500", "status 500", "No cluster leader", "old response"] {
      #expect(error.contains(part))
    }
    // Failures change nothing, even for longer than the stale limit, while old responses still list
    // the node as active.
    func respondWithoutLeader(_ old: OutboundResponse, for time: Duration) throws {
      let start = fixture.clock.now.monotonic
      while fixture.clock.now.monotonic - start < time {
        try fixture.consul(old)
        try fixture.consulFails()
        #expect(fixture.node == "a")
      }
    }
    try respondWithoutLeader(old, for: .seconds(120))
    #expect(fixture.logged.lines(containing: "warning consul_response_stale").count == 1)
    // An old response that names another node does not confirm this one, which then expires.
    var other = consulResponse(entry("a", tags: #"["standby"]"#) + "," + entry("b"))
    other.fields["x-consul-knownleader"] = "false"
    try respondWithoutLeader(other, for: .seconds(40))
    fixture.clock.advance(by: .seconds(20))
    _ = fixture.due()
    #expect(fixture.node == nil)
    // There is a leader again.
    try fixture.consul(consulResponse(entry("b")))
    #expect(fixture.node == "b")
    #expect(fixture.status.state == .current)
  }

  @Test("Without a leader, a last good response without an active node expires, too")
  func noLeaderInElection() throws {
    let fixture = try MachineFixture.consul(staleLimit: .seconds(60))
    try fixture.consul(consulResponse(entry("a", tags: #"["standby"]"#)))
    var old = consulResponse(entry("a"))
    old.fields["x-consul-knownleader"] = "false"
    for expected in [nil, "a"] {
      fixture.clock.advance(by: .seconds(40))
      try fixture.consul(old)
      try fixture.consulFails()
      #expect(fixture.node == expected)
    }
  }

  @Test("A streaming agent does not know its leader, so a plain query follows each blocking one")
  func streaming() throws {
    let fixture = try MachineFixture.consul()
    var streamed = consulResponse(entry("a"))
    streamed.fields["x-consul-query-backend"] = "streaming"
    streamed.fields["x-consul-knownleader"] = "false"
    streamed.fields["x-consul-lastcontact"] = "99999"
    try fixture.consul(consulResponse(entry("a")))
    var isPlain: [Bool] = []
    let start = fixture.clock.now.monotonic
    while fixture.clock.now.monotonic - start < .seconds(95) {
      let query = try fixture.nextQuery()
      #expect(!query.url.hasSuffix("/vault"), "no query may go to Consul's leader")
      let isBlocking = query.url.contains("index=")
      fixture.clock.advance(by: isBlocking ? .seconds(10) : .milliseconds(1))
      isPlain.append(!isBlocking)
      fixture.machine.handle(
        .success(isBlocking ? streamed : consulResponse(entry("a"))), of: .consul,
        now: fixture.clock.now)
      #expect(fixture.node == "a")
    }
    #expect(isPlain == isPlain.indices.map { $0 % 2 == 1 })
    fixture.metrics.update { #expect($0.knowsLeader == nil) }
    var old = consulResponse(entry("a"))
    old.fields["x-consul-knownleader"] = "false"
    fixture.metrics.update { #expect($0.lastContact == nil) }
    try fixture.consul(old)
    #expect(try fixture.nextQuery().url.hasSuffix("/vault"))
  }

  @Test(
    "While Consul rebuilds its catalog, an empty list counts only after one wait")
  func rebuilt() throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(consulResponse(entry("a"), index: "900"))
    let start = fixture.clock.now.monotonic
    try fixture.consul(consulResponse("", index: "5"))
    #expect(fixture.node == "a")
    #expect(fixture.status.lastError?.contains("rebuilding") == true)
    while fixture.clock.now.monotonic - start < .seconds(9) {
      try fixture.consul(consulResponse("", index: "6"))
      fixture.clock.advance(by: .seconds(1))
      #expect(fixture.node == "a")
    }
    fixture.clock.advance(by: .seconds(2))
    try fixture.consul(consulResponse("", index: "7"))
    fixture.clock.advance(by: .seconds(5))
    _ = fixture.due()
    #expect(fixture.node == nil)
  }

  @Test("An empty list counts at once if Consul's index has not gone back")
  func empty() throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(consulResponse(entry("a"), index: "5"))
    try fixture.consul(consulResponse("", index: "6"))
    #expect(fixture.status.state == .current)
    fixture.clock.advance(by: .seconds(5))
    _ = fixture.due()
    #expect(fixture.node == nil)
  }

  @Test("If a response hides nodes, it counts only if it names an active one")
  func partlyHidden() throws {
    let fixture = try MachineFixture.consul(staleLimit: .seconds(60))
    try fixture.consul(consulResponse(entry("a")))
    var hidden = consulResponse(entry("b", tags: #"["standby"]"#))
    hidden.fields["x-consul-results-filtered-by-acls"] = "true"
    try fixture.consul(hidden)
    #expect(fixture.node == "a")
    #expect(fixture.status.state == .silent)
    #expect(fixture.status.lastError?.contains("hides") == true)
    var named = consulResponse(entry("b"))
    named.fields["x-consul-results-filtered-by-acls"] = "true"
    try fixture.consul(named)
    #expect(fixture.node == "b")
    #expect(fixture.status.state == .current)
    // No response names an active node for longer than the limit.
    try fixture.consul(hidden)
    fixture.clock.advance(by: .seconds(61))
    _ = fixture.due()
    #expect(fixture.node == nil)
  }

  @Test("A response counts if its server had contact with the leader 10 s ago")
  func lastContact() throws {
    let fixture = try MachineFixture.consul()
    var response = consulResponse(entry("a"))
    response.fields["x-consul-lastcontact"] = "10000"
    response.fields["x-consul-knownleader"] = "true"
    try fixture.consul(response)
    #expect(fixture.node == "a")
  }

  @Test("When Consul refuses the token, the token file is read again and tried at once")
  func rotation() throws {
    try withTemporaryFile("first\n") { path in
      let fixture = try MachineFixture.consul(environment: ["CONSUL_HTTP_TOKEN_FILE": path])
      var refused = OutboundResponse(status: 403)
      refused.body = Array("token first is not known".utf8)
      #expect(token(try fixture.consul(consulResponse(entry("a")))) == "first")
      try fixture.consulFails()
      try fixture.consulFails()
      try write("second\n", to: path)
      let before = try fixture.consul(refused)
      #expect(token(before) == "first")
      let error = try #require(fixture.status.lastError)
      for part in ["127.0.0.1:8500", "CONSUL_HTTP_TOKEN_FILE", "403", "[token]"] {
        #expect(error.contains(part))
      }
      #expect(!error.contains("first"))
      let refusedAt = fixture.clock.now
      #expect(token(try fixture.consul(refused)) == "second")
      #expect(fixture.clock.now == refusedAt)
      try write("", to: path)
      #expect(token(try fixture.consul(refused)) == "second")
      try write("third", to: path)
      fixture.machine.reload(now: fixture.clock.now)
      #expect(token(try fixture.nextQuery()) == "third")
    }
  }

  private func token(_ request: OutboundRequest) -> String? {
    request.fields.first { $0.name == "X-Consul-Token" }?.value
  }

  @Test(
    "Consul's Retry-After is obeyed, up to the longest back-off", arguments: [(9, 9), (3600, 15)])
  func retryAfter(requested: Int, seconds: Int) throws {
    let fixture = try MachineFixture.consul()
    var response = OutboundResponse(status: 429)
    response.fields["retry-after"] = "\(requested)"
    try fixture.consul(response)
    let before = fixture.clock.now.monotonic
    _ = try fixture.nextQuery()
    #expect(fixture.clock.now.monotonic - before == .seconds(seconds))
  }

  @Test("One agent's Retry-After does not delay the others, and is obeyed at its next turn")
  func retryAfterOfOne() throws {
    let fixture = try MachineFixture.consul(address: "first:1,second:1")
    var response = OutboundResponse(status: 503)
    response.fields["retry-after"] = "9"
    #expect(try fixture.consul(response).host == "first")
    let start = fixture.clock.now.monotonic
    var requests: [(host: String, after: Duration)] = []
    while requests.last?.host != "first" {
      let host = try fixture.consulFails().host
      requests.append((host, fixture.clock.now.monotonic - start))
    }
    #expect(try #require(requests.first).after < .seconds(1))
    #expect(try #require(requests.last).after >= .seconds(9))
  }

  @Test("The datacenter and the namespace are in the query, encoded")
  func scope() throws {
    let access = try ConsulAccess(
      address: "a:1", datacenter: "dc 1", namespace: "n&s", environment: Environment([:]))
    let source = try ConsulSettings(access: access, service: "va/ült", rules: SelectionRules())
    var watch = ConsulWatch(source, userAgent: "1")
    let url = watch.request(now: .zero)?.url
    #expect(url == "http://a:1/v1/health/service/va%2F%C3%BClt?stale&dc=dc%201&ns=n%26s")
  }

  @Test("TLS uses the configured server name, while the connection goes to the address")
  func serverName() throws {
    let access = try ConsulAccess(
      address: "https://10.0.0.1:8501",
      environment: Environment(["CONSUL_TLS_SERVER_NAME": "server.dc1.consul"]))
    var watch = ConsulWatch(
      try ConsulSettings(access: access, rules: SelectionRules()), userAgent: "1")
    let request = watch.request(now: .zero)
    #expect(request?.serverName == "server.dc1.consul")
    #expect(request?.urlByServerName.hasPrefix("https://server.dc1.consul:8501/v1/") == true)
    #expect(request?.authority == "10.0.0.1:8501")
  }

  @Test("A failure with another text each time is one change of state")
  func sameFailure() throws {
    let fixture = try MachineFixture.probes(["a"])
    for milliseconds in 0..<10 {
      let reason = "Failed to connect after \(milliseconds) ms"
      fixture.machine.handle(
        .failure(OutboundFailure(kind: .refused, reason: reason)), of: fixture.health(of: 0),
        now: fixture.clock.now)
    }
    #expect(fixture.logged.lines(containing: "node_state_changed").count == 1)
  }
}
