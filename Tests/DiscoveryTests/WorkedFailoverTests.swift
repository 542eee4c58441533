import Redirect
import Testing

@testable import Discovery

/// The steps of "A failover, step by step" in docs/design/discovery-rules.md.
struct WorkedFailoverTests {
  @Test func theLeadersHostLosesPower() throws {
    let hosts = ["a", "b", "c"]
    let cluster = try FakeCluster(hosts, mode: .consul)
    var decision: Decision { cluster.fixture.machine.decision }
    func expectLeader(
      _ health: Selection.Health, _ verdict: Selection.Verdict,
      sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
      let leader = try #require(decision.selection.nodes.first { $0.target.host == "a" })
      #expect(leader.health == health, sourceLocation: sourceLocation)
      #expect(decision.selection.verdict(of: leader) == verdict, sourceLocation: sourceLocation)
    }
    cluster.elect("a", among: hosts)
    cluster.run()

    cluster.lose(["a"])
    cluster.run(for: .milliseconds(200))
    try expectLeader(.active, .candidate)
    #expect(cluster.fixture.cell.destination.load().isSuspect)

    cluster.run(for: .milliseconds(300))
    try expectLeader(.overdue, .kept)

    cluster.run(for: .seconds(2))
    try expectLeader(.unreachable, .kept)
    #expect(cluster.target == "a" && cluster.fixture.cell.destination.load().isSuspect)

    cluster.run(for: .seconds(2))
    try expectLeader(.down, .rejected)
    #expect(cluster.target == nil && decision.fallback == nil)

    cluster.elect("b", among: ["b", "c"], notifiesConsul: false)
    cluster.run(for: .milliseconds(100))
    #expect(cluster.target == "b")
  }
}
