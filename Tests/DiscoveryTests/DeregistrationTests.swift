@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("A node that Consul no longer lists, without probes")
struct DeregistrationTests {
  private func fixture() throws -> MachineFixture {
    let fixture = try MachineFixture.consul()
    try fixture.consul(consulResponse(entry("a") + "," + entry("b", tags: #"["standby"]"#)))
    #expect(fixture.node == "a")
    return fixture
  }

  private let onlyStandby = consulResponse(entry("b", tags: #"["standby"]"#), index: "8")

  @Test("The node stays for the grace period, then it is given up without a further response")
  func grace() throws {
    let fixture = try fixture()
    try fixture.consul(onlyStandby)
    let deregistered = fixture.clock.now.monotonic
    while fixture.clock.now.monotonic < deregistered + .seconds(4) {
      #expect(fixture.node == "a")
      try fixture.consul(onlyStandby)
    }
    fixture.clock.advance(by: deregistered + .milliseconds(4999) - fixture.clock.now.monotonic)
    _ = fixture.due()
    #expect(fixture.node == "a")
    #expect(try #require(fixture.machine.nextAt) <= deregistered + .seconds(5))
    fixture.clock.advance(by: .milliseconds(1))
    _ = fixture.due()
    #expect(fixture.node == nil)
  }

  @Test("A paused node has no grace period", arguments: [true, false])
  func paused(isPausedFirst: Bool) throws {
    let fixture = try fixture()
    if isPausedFirst { fixture.machine.isTargetPaused = true }
    try fixture.consul(onlyStandby)
    if !isPausedFirst { fixture.machine.isTargetPaused = true }
    #expect(try #require(fixture.machine.nextAt) <= fixture.clock.now.monotonic)
    _ = fixture.due()
    #expect(fixture.node == nil)
  }

  @Test("If the node comes back in time, the next grace period has its full length")
  func reregistered() throws {
    let fixture = try fixture()
    for _ in 0..<3 {
      try fixture.consul(onlyStandby)
      fixture.clock.advance(by: .seconds(4))
      try fixture.consul(consulResponse(entry("a"), index: "9"))
      #expect(fixture.node == "a")
    }
  }

  @Test("If another node is active, there is no grace period")
  func another() throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("b"), index: "8"))
    #expect(fixture.node == "b")
  }

  @Test(
    "A node that is listed as inactive or critical gets no grace period",
    arguments: [
      (#"["standby"]"#, "[]"), ("[]", "[]"),
      (#"["active"]"#, #"[{"CheckID":"serfHealth","Status":"critical"}]"#),
    ])
  func listed(tags: String, checks: String) throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse(entry("a", tags: tags, checks: checks), index: "8"))
    #expect(fixture.node == nil)
  }

  @Test("The grace period does not end while Consul is unreachable: its agent may be restarting")
  func outage() throws {
    let fixture = try fixture()
    try fixture.consul(onlyStandby)
    try fixture.consulFails()
    fixture.clock.advance(by: .seconds(20))
    _ = fixture.due()
    #expect(fixture.node == "a")
    try fixture.consul(consulResponse(entry("a"), index: "9"))
    #expect(fixture.node == "a")
  }

  @Test(
    "A response that hides nodes still counts for the nodes that it lists",
    arguments: [
      (#"["standby"]"#, "[]"),
      (#"["active"]"#, #"[{"CheckID":"serfHealth","Status":"critical"}]"#),
      (#"["active"]"#, #"[{"CheckID":"_node_maintenance","Status":"critical"}]"#),
    ])
  func listedInPart(tags: String, checks: String) throws {
    let fixture = try fixture()
    func hiding(_ entries: String) -> OutboundResponse {
      var response = consulResponse(entries, index: "8")
      response.fields["x-consul-results-filtered-by-acls"] = "true"
      return response
    }
    try fixture.consul(hiding(entry("b", tags: #"["standby"]"#)))
    #expect(fixture.node == "a")
    try fixture.consul(hiding(entry("a", tags: tags, checks: checks)))
    #expect(fixture.node == nil)
  }

  @Test func aPartialListDropsNoNode() throws {
    let fixture = try MachineFixture.consul()
    let standbys = ["b", "c"].map { entry($0, tags: #"["standby"]"#) }
    try fixture.consul(consulResponse(([entry("a")] + standbys).joined(separator: ",")))
    var partial = consulResponse(standbys[0], index: "8")
    partial.fields["x-consul-results-filtered-by-acls"] = "true"
    try fixture.consul(partial)
    fixture.clock.advance(by: .seconds(60))
    _ = fixture.due()
    #expect(fixture.node == "a")
    #expect(fixture.status.nodes.count == 3)
  }

  @Test("While Consul rebuilds its catalog, no node counts as missing")
  func catalogRebuild() throws {
    let fixture = try fixture()
    try fixture.consul(consulResponse("", index: "3"))
    fixture.clock.advance(by: .seconds(4))
    try fixture.consul(consulResponse(entry("b", tags: #"["standby"]"#), index: "4"))
    fixture.clock.advance(by: .seconds(5))
    _ = fixture.due()
    #expect(fixture.node == "a")
    // When the rebuild is over, the list counts as complete, and the grace period begins.
    fixture.clock.advance(by: .seconds(10))
    try fixture.consul(consulResponse(entry("b", tags: #"["standby"]"#), index: "5"))
    #expect(fixture.node == "a")
    fixture.clock.advance(by: .seconds(5))
    _ = fixture.due()
    #expect(fixture.node == nil)
  }
}
