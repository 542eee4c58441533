@testable import Discovery
import FoundationEssentials
import Redirect
import Sys
import Testing

@Suite("Probes")
struct ProbeTests {
  private static let a = "https://a:8200"
  private static let b = "https://b:8200"

  @Test(
    "Statuses of sys/health",
    arguments: [
      (200, "active", "active"), (429, "standby", "inactive"), (472, "dr-secondary", "inactive"),
      (473, "performance-standby", "inactive"), (474, "standby-without-active", "inactive"),
      (501, "uninitialized", "inactive"), (503, "sealed", "inactive"), (530, "removed", "inactive"),
      (404, "unexpected", "unexpected"), (500, "unexpected", "unexpected"),
      (301, "unexpected", "unexpected"), (0, "unexpected", "unexpected"),
    ])
  func states(status: Int, name: String, result: String) {
    let state = HealthState(vaultResponse(status))
    #expect(state.reported.rawValue == name)
    #expect("\(ProbeResult(state, after: .pending))".hasPrefix(result))
    // Without Vault's body, the same status may come from any program.
    #expect(HealthState(OutboundResponse(status: status)).reported == .unexpected)
    #expect(HealthState(OutboundResponse(status: status)).status == status)
  }

  @Test(
    "A response counts only if its body is Vault's and agrees with the status",
    arguments: [
      (200, #"{"initialized":true,"sealed":false,"standby":true}"#),
      (200, #"{"initialized":true,"sealed":true,"standby":false}"#),
      (200, #"{"initialized":false,"sealed":false,"standby":false}"#),
      (200, #"{"initialized":true,"sealed":false}"#),
      (200, #"{"initialized":"true","sealed":"false","standby":"false"}"#), (200, "{}"),
      (200, "[]"),
      (200, "<!DOCTYPE html><title>Welcome</title>"), (200, #"{"initialized":true,"sealed":fal"#),
      (429, #"{"initialized":true,"sealed":false,"standby":false}"#), (429, "slow down"),
      (503, #"{"initialized":true,"sealed":false,"standby":true}"#),
      (503, "no server is available"),
      (501, #"{"initialized":true,"sealed":false,"standby":true}"#), (530, "<html>"),
    ])
  func mismatchedBody(status: Int, body: String) {
    var response = OutboundResponse(status: status)
    response.body = Array(body.utf8)
    #expect(HealthState(response).reported == .unexpected)
    #expect(HealthState(response).status == status)
    response.body = Array(String(repeating: #"{"a":"#, count: 10_000).utf8)
    #expect(HealthState(response).reported == .unexpected)
    #expect(HealthState(response).status == status)
  }

  @Test(
    "active_time is read with nanoseconds, without a fraction and with an offset",
    arguments: [
      ("2026-11-21T22:49:37Z", 0), ("2026-11-21T22:49:37.123456789Z", 0.123456789),
      ("2026-11-22T04:19:37+05:30", 0), ("2026-11-21T14:49:37.5-08:00", 0.5),
    ] as [(String, Double)])
  func activeTime(text: String, fraction: Double) throws {
    let body = Array(#"{"is_self":true,"active_time":"\#(text)"}"#.utf8)
    let report = LeaderReport(.success(OutboundResponse(status: 200, body: body)))
    let seconds = try #require(report?.activeSince).timeIntervalSince1970
    #expect(abs(seconds - 1_795_301_377 - fraction) < 1e-6)
  }

  @Test(
    "All nodes are probed at the start, and the first one that returns 200 is published at once")
  func start() throws {
    let fixture = try MachineFixture.probes(["a", "b", "c"])
    let requests = fixture.due()
    #expect(
      requests.map(\.request.url) == ["a", "b", "c"].map { "https://\($0):8200/v1/sys/health" })
    #expect(fixture.due().isEmpty)
    fixture.probe(0, 429)
    #expect(fixture.node == nil)
    fixture.probe(2, 200)
    #expect(fixture.node == "https://c:8200")
  }

  /// The shortest pause between two requests to a node.
  private static let shortestPause = Duration.milliseconds(25)

  /// Two nodes, of which the first is active. Two seconds later both were probed again, and their
  /// responses are on the way.
  private func fixture() throws -> MachineFixture {
    let fixture = try MachineFixture.probes(["a", "b"])
    fixture.probes(["a": 200, "b": 429])
    #expect(fixture.node == Self.a)
    fixture.clock.advance(by: .seconds(2))
    #expect(fixture.due().count == 2)
    fixture.clock.advance(by: Self.shortestPause)
    return fixture
  }

  @Test(
    "An active node that reports itself as inactive is given up at once",
    arguments: [429, 503, 530, 501])
  func gone(status: Int) throws {
    let fixture = try fixture()
    fixture.probe(0, status)
    #expect(fixture.node == nil)
    #expect(fixture.status.state == .current)
  }

  @Test(
    "An active node that refuses or resets the connection is given up at once",
    arguments: [.refused, .reset] as [OutboundFailure.Kind])
  func refused(kind: OutboundFailure.Kind) throws {
    let fixture = try fixture()
    fixture.machine.handle(
      .failure(OutboundFailure(kind: kind, reason: "connection failed")),
      of: fixture.health(of: 0), now: fixture.clock.now)
    #expect(fixture.node == nil)
  }

  @Test(
    "After one timeout the active node stays, unless another is active or has lost contact",
    arguments: [(429, nil), (474, nil), (200, "https://b:8200"), (503, nil)] as [(Int, String?)])
  func outage(other: Int, expected: String?) throws {
    let fixture = try fixture()
    fixture.probe(1, 429)
    fixture.probe(0, nil)
    #expect(fixture.node == Self.a)
    #expect(fixture.due().map(\.request.host) == ["b"])
    fixture.probe(1, other)
    #expect(fixture.node == (other == 429 || other == 503 ? Self.a : expected))
    fixture.clock.advance(by: .seconds(2))
    _ = fixture.due()
    fixture.probe(0, nil)
    #expect(fixture.node == expected)
  }

  @Test(
    "After responses that are not Vault's, the active node stays until another returns 200"
  )
  func unexpectedResponses() throws {
    let fixture = try fixture()
    for _ in 0..<10 {
      fixture.probe(0, 500)
      fixture.probe(1, 429)
      #expect(fixture.node == Self.a)
      fixture.clock.advance(by: .seconds(1))
      _ = fixture.due()
    }
    fixture.probe(1, 200)
    #expect(fixture.node == Self.b)
  }

  @Test(
    "An active node whose response is late yields only to a node that returns 200",
    arguments: [429, 200] as [Int?])
  func late(status: Int?) throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    _ = fixture.due()
    fixture.probe(0, 200)
    fixture.probe(1, 429)
    fixture.clock.advance(by: .seconds(2))
    #expect(fixture.due().count == 2)
    fixture.probe(1, 429)
    fixture.clock.advance(by: .milliseconds(55))
    #expect(fixture.due().isEmpty)
    #expect(fixture.machine.nextAt == fixture.clock.now.monotonic + .milliseconds(200))
    fixture.clock.advance(by: .milliseconds(200))
    #expect(fixture.due().map(\.request.host) == ["b"])
    fixture.probe(1, 429)
    #expect(fixture.node == Self.a)
    fixture.clock.advance(by: .milliseconds(50))
    #expect(fixture.due().map(\.request.host) == ["b"])
    fixture.probe(1, 200)
    #expect(fixture.node == Self.b)
    // The node responds after all. If it also reports itself as active, both are asked for their
    // active times.
    fixture.probe(0, status)
    #expect(fixture.node == Self.b)
    let requests = fixture.due().filter { $0.request.path == "/v1/sys/leader" }
    #expect(requests.count == (status == 200 ? 2 : 0))
  }

  @Test("If no node responds, the last one stays until the stale limit")
  func allUnreachable() throws {
    let fixture = try MachineFixture.probes(["a", "b"], staleLimit: .seconds(60))
    _ = fixture.due()
    fixture.probe(0, 200)
    fixture.probe(1, 429)
    fixture.clock.advance(by: .seconds(2))
    _ = fixture.due()
    fixture.probe(1, nil)
    fixture.probe(0, 502)
    #expect(fixture.node == Self.a)
    #expect(fixture.status.state == .silent)
    let error = try #require(fixture.status.lastError)
    for part in ["a:8200 status 502", "b:8200 unreachable", "timed out"] {
      #expect(error.contains(part))
    }
    fixture.clock.advance(by: .seconds(58))
    _ = fixture.due()
    #expect(fixture.node == nil)
    #expect(fixture.status.state == .expired)
  }

  /// Returns the pauses between the requests to `host` in milliseconds, while every response comes
  /// at once.
  private func pauses(
    of host: String, in fixture: MachineFixture, for time: Duration, _ states: [String: Int]
  ) throws -> Set<Int> {
    var pauses: Set<Int> = []
    var last: MonotonicTime?
    let end = fixture.clock.now.monotonic + time
    while fixture.clock.now.monotonic < end {
      for (query, request) in fixture.due() {
        if request.host == host {
          if let last { pauses.insert((fixture.clock.now.monotonic - last).wholeMilliseconds) }
          last = fixture.clock.now.monotonic
        }
        fixture.machine.handle(
          .success(vaultResponse(states[request.host] ?? 429)), of: query, now: fixture.clock.now
        )
      }
      let next = try #require(fixture.machine.nextAt)
      fixture.clock.advance(by: max(.milliseconds(1), next - fixture.clock.now.monotonic))
    }
    return pauses
  }

  @Test(
    "Pauses: 100 ms for the active node, else 1 s; without one 50 ms, after 20 s 250 ms"
  )
  func pace() throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    fixture.probes(["a": 200, "b": 429])
    _ = try pauses(of: "b", in: fixture, for: .seconds(1), ["a": 200])
    #expect(try pauses(of: "a", in: fixture, for: .seconds(10), ["a": 200]) == [100])
    #expect(try pauses(of: "b", in: fixture, for: .seconds(10), ["a": 200]) == [1000])
    // The node now reports itself as inactive. Its first response has all nodes probed at once.
    _ = try pauses(of: "a", in: fixture, for: .milliseconds(200), [:])
    #expect(fixture.node == nil)
    #expect(try pauses(of: "b", in: fixture, for: .milliseconds(19_500), [:]) == [50])
    _ = try pauses(of: "b", in: fixture, for: .seconds(1), [:])
    #expect(try pauses(of: "b", in: fixture, for: .seconds(10), [:]) == [250])
  }

  @Test(
    "All nodes together are probed 200 times a second at most"
  )
  func manyNodes() throws {
    let hosts = (0..<64).map { "n\($0)" }
    let fixture = try MachineFixture.probes(hosts)
    _ = try pauses(of: "n0", in: fixture, for: .milliseconds(500), [:])
    #expect(try pauses(of: "n0", in: fixture, for: .seconds(2), [:]) == [320])
  }

  @Test(
    "Nodes whose responses change each time are not probed without a pause",
    arguments: [[429, 503], [200, 429]])
  func flapping(statuses: [Int]) throws {
    let fixture = try MachineFixture.probes(["a", "b", "c"])
    var count: [Query: Int] = [:]
    for _ in 0..<1000 {
      let due = fixture.due()
      for (query, _) in due {
        count[query, default: 0] += 1
        let response = vaultResponse(statuses[count[query, default: 0] % 2])
        fixture.machine.handle(.success(response), of: query, now: fixture.clock.now)
      }
      // Until the next request, the thread must sleep.
      if due.isEmpty {
        #expect(try #require(fixture.machine.nextAt) > fixture.clock.now.monotonic)
      }
      fixture.clock.advance(by: .milliseconds(1))
    }
    // One request every 25 ms at most.
    #expect(count.values.allSatisfy { $0 <= 40 })
    #expect(count.values.contains { $0 > 25 })
  }

  @Test("If nodes change all the time, one change a second is logged, and the log says so")
  func flood() throws {
    let fixture = try MachineFixture.probes(["a", "b", "c"])
    var count: [Query: Int] = [:]
    func change(for time: Duration) {
      let end = fixture.clock.now.monotonic + time
      while fixture.clock.now.monotonic < end {
        for (query, _) in fixture.due() {
          count[query, default: 0] += 1
          let response = vaultResponse([200, 429][count[query, default: 0] % 2])
          fixture.machine.handle(.success(response), of: query, now: fixture.clock.now)
        }
        fixture.clock.advance(by: .milliseconds(25))
      }
    }
    func lines() -> [String] {
      fixture.logged.lines.filter {
        !$0.hasPrefix("debug") && !$0.contains("multiple_active_nodes")
      }
    }
    change(for: .seconds(60))
    let notice = "warning log_rate_limited "
    #expect(lines().count { $0.hasPrefix(notice) } == 1)
    for level in ["info ", "warning "] {
      #expect((250...262).contains(lines().count { $0.hasPrefix(level) && $0 != notice }))
    }
    // The last two may be an info line and a warning from the same moment.
    #expect(lines().suffix(2).contains { $0.contains(" left_out=") })
    // After a quiet time, every change is logged again.
    fixture.probes(["a": 200, "b": 429, "c": 429])
    fixture.clock.advance(by: .seconds(DiscoveryLog.burst + 1))
    let before = lines().count
    fixture.probes(["a": 503, "b": 200, "c": 429])
    #expect(lines().count >= before + 3)
    #expect(!lines()[(before + 1)...].contains { $0.contains("left_out") })
    change(for: .seconds(60))
    #expect(lines().count { $0.hasPrefix(notice) } == 2)
  }

  @Test(
    "After a changed response or a closed connection all nodes are probed, 25 ms apart at least"
  )
  func atOnce() throws {
    let fixture = try fixture()
    fixture.probe(0, 200)
    fixture.probe(1, 503)
    #expect(Set(fixture.due().map(\.request.host)) == ["a"])
    fixture.probe(0, 200)
    #expect(fixture.due().isEmpty)
    fixture.clock.advance(by: Self.shortestPause)
    let query = fixture.health(of: 0)
    fixture.machine.connectionEnded(query, now: fixture.clock.now)
    #expect(Set(fixture.due().map(\.request.host)) == ["a", "b"])
    // A node that closes each connection causes such requests once a second at most.
    fixture.probe(0, 200)
    fixture.probe(1, 503)
    fixture.machine.connectionEnded(query, now: fixture.clock.now)
    #expect(fixture.due().isEmpty)
  }

  @Test(
    "Of two nodes that return 200 the later active_time wins, else the published one",
    arguments: [
      ("2026-11-21T22:49:37.5Z", "2026-11-21T22:49:37.25Z", "https://a:8200"),
      ("2026-11-21T22:49:37.5Z", "2026-11-21T22:49:37.75Z", "https://b:8200"),
      ("2026-11-21T22:49:37Z", "2026-11-22T00:49:37+02:00", "https://a:8200"),
      ("2026-11-21T22:49:37Z", "2026-11-22T00:49:38+02:00", "https://b:8200"),
      (nil, "2026-11-21T22:49:37Z", "https://a:8200"), (nil, nil, "https://a:8200"),
      ("2026-11-21T22:49:37.123456789Z", "2026-11-21T22:49:37.123556789Z", "https://b:8200"),
      ("2026-11-21T22:49:37Z", "2026-11-21T17:49:37.000100001-05:00", "https://b:8200"),
      ("nonsense", "2026-11-21T22:49:37Z", "https://b:8200"),
    ] as [(String?, String?, String)])
  func split(timeOfA: String?, timeOfB: String?, expected: String) throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    _ = fixture.due()
    fixture.clock.advance(by: Self.shortestPause)
    fixture.probe(0, 200)
    fixture.probe(1, 200)
    #expect(fixture.node == Self.a)
    let requests = fixture.due()
    #expect(
      Set(requests.map(\.query)) == [
        fixture.health(of: 0), .probe(.leader(fixture.endpoint(of: 0))),
        .probe(.leader(fixture.endpoint(of: 1))),
      ])
    for (index, time) in [timeOfA, timeOfB].enumerated() {
      var response = OutboundResponse(status: 200)
      let member = time.map { #","active_time":"\#($0)""# } ?? ""
      response.body = Array(#"{"ha_enabled":true,"is_self":true\#(member)}"#.utf8)
      fixture.machine.handle(
        .success(response), of: .probe(.leader(fixture.endpoint(of: index))),
        now: fixture.clock.now)
    }
    #expect(fixture.node == expected)
    // The older response is corrected, which ends the split.
    fixture.probe(0, 429)
    #expect(fixture.node == Self.b)
  }

  @Test(
    "While two nodes report themselves as active, a re-election between two probes is noticed")
  func reelection() throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    var times = ["a": "2026-11-21T22:49:37Z", "b": "2026-11-21T22:49:38Z"]
    func respond(for time: Duration) {
      let end = fixture.clock.now.monotonic + time
      while fixture.clock.now.monotonic < end {
        for (query, request) in fixture.due() {
          var response = vaultResponse(200)
          if case .probe(.leader) = query {
            let time = times[request.host] ?? ""
            response.body = Array(#"{"is_self":true,"active_time":"\#(time)"}"#.utf8)
          }
          fixture.machine.handle(.success(response), of: query, now: fixture.clock.now)
        }
        fixture.clock.advance(by: .milliseconds(5))
      }
    }
    respond(for: .seconds(1))
    #expect(fixture.node == Self.b)
    times["a"] = "2026-11-21T22:49:40Z"
    respond(for: .seconds(1))
    #expect(fixture.node == Self.a)
  }

  @Test(
    "An active time counts only in the active node's own response",
    arguments: [
      (200, #"{"is_self":false,"active_time":"2026-11-21T22:49:37Z"}"#),
      (503, #"{"is_self":true,"active_time":"2026-11-21T22:49:37Z"}"#), (200, "[]"), (200, ""),
      (200, #"{"is_self":true}"#), (200, #"{"is_self":"true","active_time":1}"#),
    ])
  func leader(status: Int, body: String) {
    var response = OutboundResponse(status: status)
    response.body = Array(body.utf8)
    #expect(LeaderReport(.success(response))?.activeSince == nil)
  }
}
