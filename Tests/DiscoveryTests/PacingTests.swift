@testable import Discovery
import Redirect
import Sys
import TestSupport
import Testing

@Suite("When Consul and the nodes are queried")
struct PacingTests {
  @Test(
    "The index of the next query",
    arguments: [
      (["7"], 7, true), (["7", "9"], 9, true), (["7", "7"], 7, true), (["0"], 1, true),
      (["9", "7"], nil, true), (["9", "7", "8"], 8, true), ([nil], nil, false),
      (["7", nil], nil, false), (["x"], nil, false), (["-1"], nil, false), (["+1"], nil, false),
      ([""], nil, false), (["18446744073709551615"], UInt64.max, true),
      (["18446744073709551616"], nil, false), (["1.5"], nil, false),
    ] as [([String?], UInt64?, Bool)])
  func index(fields: [String?], expected: UInt64?, canBlock: Bool) {
    var query = BlockingQuery()
    var last = true
    for field in fields { last = query.receive(field) }
    #expect(query.index == expected)
    #expect(last == canBlock)
  }

  @Test(
    "Back-off: at once, then up to 250 ms, doubling up to 15 s, until a success")
  func backoff() {
    var backoff = Backoff()
    let waits = (0..<10).map { _ in backoff.fail(random: 1).wholeMilliseconds }
    #expect(waits == [0, 250, 500, 1000, 2000, 4000, 8000, 15_000, 15_000, 15_000])
    for _ in 0..<1000 { #expect(backoff.fail(random: 0.5) == .milliseconds(7500)) }
    #expect(backoff.fail(random: 0) == .zero)
    backoff.succeed()
    #expect(backoff.fail(random: 1) == .zero)
  }

  @Test("A token bucket permits its capacity at once, then one for each refill")
  func bucket() {
    var bucket = TokenBucket(capacity: 3, refill: .seconds(1))
    let start = MonotonicTime.seconds(100)
    for _ in 0..<3 { #expect(bucket.take(now: start) == nil) }
    #expect(bucket.take(now: start) == .seconds(101))
    #expect(bucket.take(now: .seconds(101)) == nil)
    #expect(bucket.take(now: .milliseconds(101_500)) == .seconds(102))
    for _ in 0..<3 { #expect(bucket.take(now: .seconds(200)) == nil) }
    #expect(bucket.take(now: .seconds(200)) != nil)
  }

  @Test("A Consul server that never blocks is queried once a second at most")
  func busyServer() throws {
    let fixture = try MachineFixture.consul()
    let before = fixture.clock.now.monotonic
    for _ in 0..<76 { try fixture.consul(consulResponse(entry("a"))) }
    #expect(fixture.clock.now.monotonic - before == .seconds(60))
  }

  @Test(
    "Without an index for blocking queries, Consul is queried at the poll interval",
    arguments: [nil, "x"])
  func poll(index: String?) throws {
    let fixture = try MachineFixture.consul(pollInterval: .milliseconds(2500))
    let before = fixture.clock.now.monotonic
    for _ in 0..<3 {
      let request = try fixture.consul(consulResponse(entry("a"), index: index))
      #expect(request.url.hasSuffix("?stale"))
      #expect(request.timeout == .seconds(8))
    }
    #expect(fixture.clock.now.monotonic - before == .seconds(5))
  }

  @Test("A hanging agent is noticed within 20 s, at the cost of one request every 10 s")
  func timeout() throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(consulResponse(entry("a")))
    let query = try fixture.nextQuery()
    #expect(query.url.hasSuffix("&wait=10000ms"))
    #expect(query.timeout == .milliseconds(18_625))
  }

  @Test(
    "An agent that refuses connections is queried again within 2 s, any other within 15 s",
    arguments: [(OutboundFailure.Kind.refused, 2), (.timedOut, 15)])
  func refusing(kind: OutboundFailure.Kind, seconds: Int) throws {
    let access = try ConsulAccess(address: "10.0.0.1:8500", environment: Environment([:]))
    var watch = ConsulWatch(
      try ConsulSettings(access: access, rules: SelectionRules()), userAgent: "1")
    var now = MonotonicTime.zero
    for _ in 0..<20 {
      _ = watch.request(now: now)
      let failure = OutboundFailure(kind: kind, reason: "no response")
      _ = watch.handle(.failure(failure), now: now, random: 0.999)
      now = max(now, watch.nextAt)
    }
    let before = now
    _ = watch.request(now: now)
    _ = watch.handle(
      .failure(OutboundFailure(kind: kind, reason: "no response")), now: now, random: 0.999)
    let pause = watch.nextAt - before
    #expect(pause < .seconds(seconds))
    #expect(pause > .seconds(seconds) * 0.9)
  }

  @Test(
    "While another agent responds, the first one is tried once a minute and may fail"
  )
  func firstAgent() throws {
    let fixture = try MachineFixture.consul(address: "one:1,two:2")
    try fixture.consulFails()
    try fixture.consul(consulResponse(entry("a")))
    var tried: [Duration] = []
    let start = fixture.clock.now.monotonic
    while fixture.clock.now.monotonic - start < .seconds(185) {
      let query = try fixture.nextQuery()
      let now = fixture.clock.now
      if query.host == "one" {
        tried.append(now.monotonic - start)
        #expect(query.timeout == .seconds(2))
        fixture.machine.handle(
          .failure(OutboundFailure(kind: .timedOut, reason: "timed out")), of: .consul, now: now)
      } else {
        fixture.clock.advance(by: query.url.contains("index=") ? .seconds(10) : .zero)
        fixture.machine.handle(
          .success(consulResponse(entry("a"))), of: .consul, now: fixture.clock.now)
      }
      #expect(fixture.status.state == .current)
    }
    #expect(tried.count == 3)
    #expect(fixture.logged.lines(containing: "warning discovery_failed").count == 1)
    // The first agent responds again, and is used from now on.
    while try fixture.nextQuery().host != "one" {
      fixture.clock.advance(by: .seconds(10))
      fixture.machine.handle(
        .success(consulResponse(entry("a"))), of: .consul, now: fixture.clock.now)
    }
    fixture.machine.handle(
      .success(consulResponse(entry("b"))), of: .consul, now: fixture.clock.now)
    #expect(fixture.node == "b")
    #expect(try fixture.nextQuery().host == "one")
  }

  @Test("Failures back off, and the agents are tried in turn")
  func agents() throws {
    let fixture = try MachineFixture.consul(address: "one:1,two:2")
    try fixture.consul(consulResponse(entry("a")))
    let urls = try (0..<4).map { _ in try fixture.consulFails().url }
    #expect(urls[0].hasPrefix("http://one:1/"))
    #expect(urls[1] == "http://two:2/v1/health/service/vault?stale")
    #expect(urls[2].hasPrefix("http://one:1/"))
    // Half of 0, of 250 ms and of 500 ms, because `random` is 0.5.
    #expect(fixture.clock.now.monotonic - .seconds(1000) == .milliseconds(375))
    #expect(fixture.node == "a")
    #expect(fixture.logged.lines(containing: "discovery_failed").count == 4)
    #expect(fixture.logged.lines(containing: "warning discovery_failed").count == 1)
    try fixture.consul(consulResponse(entry("a")))
    #expect(fixture.logged.lines(containing: "discovery_recovered").count == 1)
  }

  @Test("Without an active node, connections are replaced soon, to find the new one")
  func connectionAges() throws {
    let fixture = try MachineFixture.probes(["a"])
    func age() throws -> Duration? {
      fixture.clock.advance(by: .seconds(2))
      return try #require(fixture.due().first).request.connectionAgeMax
    }
    #expect(try age() == .seconds(1))
    fixture.probe(0, 200)
    #expect(try age() == .seconds(60))
    fixture.probe(0, 429)
    #expect(try age() == .seconds(1))
  }

  @Test("Of two active nodes the later one is chosen, even if their active times arrive late")
  func slowDates() throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    let dates = [
      "a": (time: "2026-11-21T22:49:37Z", latency: Duration.milliseconds(600)),
      "b": (time: "2026-11-21T22:49:38Z", latency: .milliseconds(900)),
    ]
    var late: [(at: MonotonicTime, query: Query, response: OutboundResponse)] = []
    let end = fixture.clock.now.monotonic + .milliseconds(1500)
    while fixture.clock.now.monotonic < end {
      for (query, request) in fixture.due() {
        if case .probe(.leader) = query, let date = dates[request.host] {
          var response = OutboundResponse(status: 200)
          response.body = Array(#"{"is_self":true,"active_time":"\#(date.time)"}"#.utf8)
          late.append((fixture.clock.now.monotonic + date.latency, query, response))
        } else {
          fixture.machine.handle(.success(vaultResponse(200)), of: query, now: fixture.clock.now)
        }
      }
      fixture.clock.advance(by: .milliseconds(5))
      for each in late where each.at <= fixture.clock.now.monotonic {
        fixture.machine.handle(.success(each.response), of: each.query, now: fixture.clock.now)
      }
      late.removeAll { $0.at <= fixture.clock.now.monotonic }
    }
    #expect(fixture.node == "https://b:8200")
  }

  @Test("A change of the active node is logged, however many other lines are left out")
  func change() {
    let logged = LogCapture()
    let log = DiscoveryLog(logged.log, time: ManualClock().source)
    for _ in 0..<2 * DiscoveryLog.burst {
      log.info(.nodeStateChanged, "vault node changed state")
      log.error(.targetRefused, "an active node is refused as target")
    }
    log.change(.activeNodeChanged, "active vault node changed")
    #expect(logged.lines.last?.hasPrefix("warning active_node_changed") == true)
  }

  @Test("A rate-limited change of the active node is logged later if it was the last one")
  func lastChange() {
    let logged = LogCapture()
    let clock = ManualClock()
    let log = DiscoveryLog(logged.log, time: clock.source)
    let count = DiscoveryLog.burst + 10
    for number in 1...count { log.change(.activeNodeChanged, "change \(number)") }
    log.catchUp()
    #expect(logged.lines.last?.contains("change \(count)") == false)
    clock.advance(by: .seconds(1))
    log.catchUp()
    log.catchUp()
    #expect(logged.lines.last == "warning active_node_changed left_out=9 msg=change \(count)")
    #expect(logged.lines.count { $0.contains("change \(count)") } == 1)
  }
}
