@testable import Discovery
import Redirect
import Sys
import TestSupport
import Testing

/// A reload cancels all open requests, and must not hide a server that hangs.
struct FrequentReloadTests {
  /// Reloads at this interval for 40 s. A request for which `respond` returns nil hangs.
  private func run(
    _ fixture: MachineFixture, reloadingEvery seconds: Int,
    respond: (OutboundRequest) -> OutboundResponse?
  ) {
    let timeout = OutboundFailure(kind: .timedOut, reason: "timed out")
    var deadlines: [Query: MonotonicTime] = [:]
    for step in 1...160 {
      for (query, request) in fixture.due() {
        if let response = respond(request) {
          fixture.machine.handle(.success(response), of: query, now: fixture.clock.now)
        } else {
          deadlines[query] = fixture.clock.now.monotonic + request.timeout
        }
      }
      fixture.clock.advance(by: .milliseconds(250))
      if step.isMultiple(of: 4 * seconds) {
        deadlines = [:]
        fixture.machine.reload(now: fixture.clock.now)
      }
      for (query, deadline) in deadlines where deadline <= fixture.clock.now.monotonic {
        deadlines[query] = nil
        fixture.machine.handle(.failure(timeout), of: query, now: fixture.clock.now)
      }
    }
  }

  @Test(arguments: [2, 5], ["first:1", "first:1,second:1"])
  func aHangingConsulTimesOut(seconds: Int, address: String) throws {
    let fixture = try MachineFixture.consul(address: address)
    try fixture.consul(consulResponse(entry("a")))
    run(fixture, reloadingEvery: seconds) { _ in nil }
    #expect(fixture.status.state == .silent)
    #expect(fixture.node == "a")
  }

  @Test func aHangingQueryToConsulsLeaderTimesOut() throws {
    let fixture = try MachineFixture.consul()
    try fixture.consul(consulResponse(entry("a")))
    var old = consulResponse(entry("a"))
    old.fields["x-consul-knownleader"] = "false"
    run(fixture, reloadingEvery: 5) { $0.path.contains("stale") ? old : nil }
    #expect(fixture.status.state == .silent)
  }

  @Test func theNextAgentIsQueriedIfTheFirstOneHangs() throws {
    let fixture = try MachineFixture.consul(address: "first:1,second:1")
    run(fixture, reloadingEvery: 5) { request in
      request.host == "first" || request.path.contains("index") ? nil : consulResponse(entry("a"))
    }
    #expect(fixture.status.state == .current)
    #expect(fixture.node == "a")
  }

  @Test func aBlockingQueryOfAWorkingConsulIsNoFailure() throws {
    let fixture = try MachineFixture.consul()
    run(fixture, reloadingEvery: 5) { $0.path.contains("index") ? nil : consulResponse(entry("a")) }
    #expect(fixture.machine.health.failureCount == 0)
    #expect(fixture.node == "a")
  }

  @Test func hangingNodesTimeOut() throws {
    let fixture = try MachineFixture.probes(["a", "b"])
    fixture.settle(["a": 200, "b": 429])
    run(fixture, reloadingEvery: 2) { _ in nil }
    #expect(fixture.status.state == .silent)
  }

  @Test func aQueryThatIsRepeatedAfterItsDeadlineHasTimeToSucceed() throws {
    let fixture = try MachineFixture.consul()
    _ = try fixture.nextQuery()
    fixture.clock.advance(by: .seconds(60))
    fixture.machine.reload(now: fixture.clock.now)
    #expect(try fixture.nextQuery().timeout == .seconds(1))
  }
}
