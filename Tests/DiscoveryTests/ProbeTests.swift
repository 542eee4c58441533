@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Asking the nodes themselves")
struct ProbeTests {
  private static let a = "https://a:8200"
  private static let b = "https://b:8200"

  @Test(
    "Statuses of sys/health",
    arguments: [
      (200, "active", "active"), (429, "standby", "inactive"), (472, "dr-secondary", "inactive"),
      (473, "performance-standby", "inactive"), (474, "standby-without-active", "inactive"),
      (501, "uninitialized", "inactive"), (503, "sealed", "inactive"), (530, "removed", "inactive"),
      (404, "unexpected", "unclear"), (500, "unexpected", "unclear"),
      (301, "unexpected", "unclear"), (0, "unexpected", "unclear"),
    ])
  func states(status: Int, name: String, word: String) {
    let state = HealthState(vaultResponse(status))
    #expect(state.name == name)
    #expect("\(ProbeResult(state, after: .unheard))".hasPrefix("\(word)("))
    // Without Vault's body, the same status may come from any program.
    #expect(HealthState(OutboundResponse(status: status)) == .unexpected(status))
  }

  @Test(
    "An answer counts only if its body is Vault's and agrees with the status",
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
  func lies(status: Int, body: String) {
    var answer = OutboundResponse(status: status)
    answer.body = Array(body.utf8)
    #expect(HealthState(answer) == .unexpected(status))
    answer.body = Array(String(repeating: #"{"a":"#, count: 10_000).utf8)
    #expect(HealthState(answer) == .unexpected(status))
  }

  @Test("An answer counts as known only if its status and its whole body are the same")
  func readAgain() throws {
    let machine = try MachineFixture.probes(["a"]).machine
    let answers = [200, 429, 429, 503, 501, 200, 200].map(vaultResponse)
    #expect(answers.map { machine.readHealth($0).status } == [200, 429, 429, 503, 501, 200, 200])
    var other = vaultResponse(200)
    other.status = 429
    #expect(machine.readHealth(other) == .unexpected(429))
    #expect(machine.readHealth(vaultResponse(200)) == .active)
  }

  @Test(
    "All nodes are asked at the start, and the first one that answers 200 is published at once")
  func start() throws {
    let fixture = try MachineFixture.probes(["a", "b", "c"])
    let asked = fixture.due()
    #expect(asked.map(\.request.url) == ["a", "b", "c"].map { "https://\($0):8200/v1/sys/health" })
    #expect(fixture.due().isEmpty)
    fixture.probe(0, 429)
    #expect(fixture.node == nil)
    fixture.probe(2, 200)
    #expect(fixture.node == "https://c:8200")
  }

  /// The shortest pause between two questions to a node.
  private static let shortestPause = Duration.milliseconds(25)

  /// Two nodes, of which the first is active. Two seconds later both were asked again, and their
  /// answers are on the way.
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
    fixture.machine.take(
      .failure(OutboundFailure(kind: kind, reason: "it is")),
      to: fixture.health(of: 0), now: fixture.clock.now)
    #expect(fixture.node == nil)
  }

  @Test(
    "After one silence the active node stays, unless another is active or has lost contact",
    arguments: [(429, nil), (474, nil), (200, "https://b:8200"), (503, nil)] as [(Int, String?)])
  func silence(other: Int, expected: String?) throws {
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
    "After answers that are not Vault's, the active node stays until another answers 200"
  )
  func unclear() throws {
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
    "An active node whose answer is late yields only to a node that answers 200",
    arguments: [429, 200] as [Int?])
  func late(status: Int?) throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    _ = fixture.due()
    fixture.probe(0, 200)
    fixture.probe(1, 429)
    fixture.clock.advance(by: .seconds(2))
    #expect(fixture.due().count == 2)
    fixture.probe(1, 429)
    #expect(fixture.machine.nextAt == fixture.clock.now.monotonic + .milliseconds(250))
    fixture.clock.advance(by: .milliseconds(250))
    #expect(fixture.due().map(\.request.host) == ["b"])
    fixture.probe(1, 429)
    #expect(fixture.node == Self.a)
    fixture.clock.advance(by: .milliseconds(50))
    #expect(fixture.due().map(\.request.host) == ["b"])
    fixture.probe(1, 200)
    #expect(fixture.node == Self.b)
    // The node answers after all. If it also reports itself as active, both are asked for their
    // active times.
    fixture.probe(0, status)
    #expect(fixture.node == Self.b)
    let asked = fixture.due().filter { $0.request.path == "/v1/sys/leader" }
    #expect(asked.count == (status == 200 ? 2 : 0))
  }

  @Test("If no node answers, the last one stays until the stale limit")
  func blind() throws {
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
    #expect(
      fixture.status.lastError
        == "a:8200 status 502, which is not Vault's answer; b:8200 unreachable: timed out")
    fixture.clock.advance(by: .seconds(58))
    _ = fixture.due()
    #expect(fixture.node == nil)
    #expect(fixture.status.state == .expired)
  }

  /// Returns the pauses between the questions to `host` in milliseconds, while every answer comes
  /// at once.
  private func pauses(
    of host: String, in fixture: MachineFixture, for time: Duration, _ states: [String: Int]
  ) throws -> Set<Int> {
    var pauses: Set<Int> = []
    var last: MonotonicTime?
    let end = fixture.clock.now.monotonic + time
    while fixture.clock.now.monotonic < end {
      for (question, request) in fixture.due() {
        if request.host == host {
          if let last { pauses.insert((fixture.clock.now.monotonic - last).wholeMilliseconds) }
          last = fixture.clock.now.monotonic
        }
        fixture.machine.take(
          .success(vaultResponse(states[request.host] ?? 429)), to: question, now: fixture.clock.now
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
    // The node now reports itself as inactive. Its first answer has all nodes asked at once.
    _ = try pauses(of: "a", in: fixture, for: .milliseconds(200), [:])
    #expect(fixture.node == nil)
    #expect(try pauses(of: "b", in: fixture, for: .milliseconds(19_500), [:]) == [50])
    _ = try pauses(of: "b", in: fixture, for: .seconds(1), [:])
    #expect(try pauses(of: "b", in: fixture, for: .seconds(10), [:]) == [250])
  }

  @Test(
    "All nodes together are asked 200 times a second at most"
  )
  func manyNodes() throws {
    let hosts = (0..<64).map { "n\($0)" }
    let fixture = try MachineFixture.probes(hosts)
    _ = try pauses(of: "n0", in: fixture, for: .milliseconds(500), [:])
    #expect(try pauses(of: "n0", in: fixture, for: .seconds(2), [:]) == [320])
  }

  @Test(
    "Nodes whose answers change each time are not asked without a pause",
    arguments: [[429, 503], [200, 429]])
  func wavering(statuses: [Int]) throws {
    let fixture = try MachineFixture.probes(["a", "b", "c"])
    var count: [Query: Int] = [:]
    for _ in 0..<1000 {
      let due = fixture.due()
      for (question, _) in due {
        count[question, default: 0] += 1
        let answer = vaultResponse(statuses[count[question, default: 0] % 2])
        fixture.machine.take(.success(answer), to: question, now: fixture.clock.now)
      }
      // Until the next question, the thread must sleep.
      if due.isEmpty {
        #expect(try #require(fixture.machine.nextAt) > fixture.clock.now.monotonic)
      }
      fixture.clock.advance(by: .milliseconds(1))
    }
    // One question every 25 ms at most.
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
        for (question, _) in fixture.due() {
          count[question, default: 0] += 1
          let answer = vaultResponse([200, 429][count[question, default: 0] % 2])
          fixture.machine.take(.success(answer), to: question, now: fixture.clock.now)
        }
        fixture.clock.advance(by: .milliseconds(25))
      }
    }
    func lines() -> [String] { fixture.logged.lines.filter { !$0.hasPrefix("debug") } }
    change(for: .seconds(60))
    let notice = "warning log_rate_limited "
    #expect(lines().count { $0.hasPrefix(notice) } == 1)
    for level in ["info ", "warning "] {
      #expect((250...262).contains(lines().count { $0.hasPrefix(level) && $0 != notice }))
    }
    // The last two may be an information and a warning of the same moment.
    #expect(lines().suffix(2).contains { $0.contains(" left_out=") })
    // After a quiet time, every change is logged again.
    fixture.probes(["a": 200, "b": 429, "c": 429])
    fixture.clock.advance(by: .seconds(PacedLog.linesAtOnce + 1))
    let before = lines().count
    fixture.probes(["a": 503, "b": 200, "c": 429])
    #expect(lines().count >= before + 3)
    #expect(!lines()[(before + 1)...].contains { $0.contains("left_out") })
    change(for: .seconds(60))
    #expect(lines().count { $0.hasPrefix(notice) } == 2)
  }

  @Test(
    "After a changed answer or a closed connection all nodes are asked, 25 ms apart at least"
  )
  func atOnce() throws {
    let fixture = try fixture()
    fixture.probe(0, 200)
    fixture.probe(1, 503)
    #expect(Set(fixture.due().map(\.request.host)) == ["a"])
    fixture.probe(0, 200)
    #expect(fixture.due().isEmpty)
    fixture.clock.advance(by: Self.shortestPause)
    let question = fixture.health(of: 0)
    fixture.machine.connectionEnded(question, now: fixture.clock.now)
    #expect(Set(fixture.due().map(\.request.host)) == ["a", "b"])
    // A node that closes each connection causes such questions once a second at most.
    fixture.probe(0, 200)
    fixture.probe(1, 503)
    fixture.machine.connectionEnded(question, now: fixture.clock.now)
    #expect(fixture.due().isEmpty)
  }

  @Test(
    "Of two nodes that answer 200 the later active_time wins, else the published one",
    arguments: [
      ("2026-11-21T22:49:37.5Z", "2026-11-21T22:49:37.25Z", "https://a:8200"),
      ("2026-11-21T22:49:37.5Z", "2026-11-21T22:49:37.75Z", "https://b:8200"),
      ("2026-11-21T22:49:37Z", "2026-11-22T00:49:37+02:00", "https://a:8200"),
      ("2026-11-21T22:49:37Z", "2026-11-22T00:49:38+02:00", "https://b:8200"),
      (nil, "2026-11-21T22:49:37Z", "https://a:8200"), (nil, nil, "https://a:8200"),
      ("nonsense", "2026-11-21T22:49:37Z", "https://b:8200"),
    ] as [(String?, String?, String)])
  func split(timeOfA: String?, timeOfB: String?, expected: String) throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    _ = fixture.due()
    fixture.clock.advance(by: Self.shortestPause)
    fixture.probe(0, 200)
    fixture.probe(1, 200)
    #expect(fixture.node == Self.a)
    let asked = fixture.due()
    #expect(
      Set(asked.map(\.question)) == [
        fixture.health(of: 0), .probe(.activeTime(fixture.endpoint(of: 0))),
        .probe(.activeTime(fixture.endpoint(of: 1))),
      ])
    for (index, time) in [timeOfA, timeOfB].enumerated() {
      var answer = OutboundResponse(status: 200)
      let member = time.map { #","active_time":"\#($0)""# } ?? ""
      answer.body = Array(#"{"ha_enabled":true,"is_self":true\#(member)}"#.utf8)
      fixture.machine.take(
        .success(answer), to: .probe(.activeTime(fixture.endpoint(of: index))),
        now: fixture.clock.now)
    }
    #expect(fixture.node == expected)
    // The older answer is corrected, which ends the split.
    fixture.probe(0, 429)
    #expect(fixture.node == Self.b)
  }

  @Test(
    "While two nodes report themselves as active, a re-election between two probes is noticed")
  func electedAnew() throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    var times = ["a": "2026-11-21T22:49:37Z", "b": "2026-11-21T22:49:38Z"]
    func answer(for time: Duration) {
      let end = fixture.clock.now.monotonic + time
      while fixture.clock.now.monotonic < end {
        for (question, request) in fixture.due() {
          var answer = vaultResponse(200)
          if case .probe(.activeTime) = question {
            let time = times[request.host] ?? ""
            answer.body = Array(#"{"is_self":true,"active_time":"\#(time)"}"#.utf8)
          }
          fixture.machine.take(.success(answer), to: question, now: fixture.clock.now)
        }
        fixture.clock.advance(by: .milliseconds(5))
      }
    }
    answer(for: .seconds(1))
    #expect(fixture.node == Self.b)
    times["a"] = "2026-11-21T22:49:40Z"
    answer(for: .seconds(1))
    #expect(fixture.node == Self.a)
  }

  @Test(
    "An active time counts only in the active node's own answer",
    arguments: [
      (200, #"{"is_self":false,"active_time":"2026-11-21T22:49:37Z"}"#),
      (503, #"{"is_self":true,"active_time":"2026-11-21T22:49:37Z"}"#), (200, "[]"), (200, ""),
      (200, #"{"is_self":true}"#), (200, #"{"is_self":"true","active_time":1}"#),
    ])
  func leader(status: Int, body: String) {
    var answer = OutboundResponse(status: status)
    answer.body = Array(body.utf8)
    #expect(LeaderAnswer.activeTime(answer) == nil)
  }
}
