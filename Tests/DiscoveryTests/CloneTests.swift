@testable import Discovery
import Redirect
import TestSupport
import Testing

private let modes = [FakeCluster.Mode.consul, .direct]
private let ours = ["a", "b", "c"]
private let clone = ["x", "y", "z"]
/// Hosts that only some stories start.
private let spare = ["d", "e", "v", "w"]

/// A clone has our cluster's ID, and a newer leader.
@Suite struct CloneTests {
  /// Our cluster has run for a while, and `a` leads it.
  private func site(
    _ mode: FakeCluster.Mode, hosts: [String] = ours, sharedAddress: String? = nil,
    targets: TargetGuard = TargetGuard()
  ) throws -> FakeCluster {
    let cluster = try FakeCluster(
      ours + clone + spare, mode: mode, pinned: "ours", targets: targets)
    cluster.registered = []
    cluster.elect("a", among: hosts, sharedAddress: sharedAddress)
    cluster.run()
    try #require(cluster.target == "a")
    return cluster
  }

  private func siteWithMarkedClone(_ mode: FakeCluster.Mode) throws -> FakeCluster {
    let cluster = try site(mode)
    cluster.elect("x", among: clone)
    cluster.run(for: .seconds(5))
    return cluster
  }

  private func restart(_ old: FakeCluster, _ mode: FakeCluster.Mode) throws -> FakeCluster {
    let cluster = try FakeCluster(
      ours + clone + spare, mode: mode, pinned: "ours", saved: old.fixture.machine.savedState)
    cluster.nodes = old.nodes
    cluster.registered = old.registered
    return cluster
  }

  // MARK: The clone gets no client

  enum Start: CaseIterable {
    case whole, standbysNameOurLeader, standbysNameNobody, nodeByNode
  }

  enum Variant: CaseIterable {
    case plain, oneAPIAddress, forbiddenNode
  }

  @Test(
    arguments: modes.flatMap { mode in Start.allCases.map { (mode, $0) } },
    Seeds.sample(Variant.allCases))
  func aCloneGetsNoClientAndCausesNoGap(story: (FakeCluster.Mode, Start), variant: Variant) throws {
    let shared = variant == .oneAPIAddress ? "https://vault:8200" : nil
    let allowed = try (ours + clone + ["v", "w"]).map { try TargetPattern($0) }
    let cluster = try site(
      story.0, sharedAddress: shared,
      targets: variant == .forbiddenNode ? TargetGuard(allowed: allowed) : TargetGuard())
    if variant == .forbiddenNode { cluster.elect("d", among: ["d"]) }

    switch story.1 {
    case .whole: break
    case .standbysNameOurLeader:
      cluster.elect("a", among: ["y", "z"], sharedAddress: shared)
      cluster.run()
      cluster.elect("x", among: ["x"], sharedAddress: shared)
      cluster.run(for: .seconds(2))
    case .standbysNameNobody:
      cluster.elect(nil, among: clone)
      cluster.run(for: .seconds(15))
    case .nodeByNode:
      let all = clone + ["v", "w"]
      for count in 1...all.count {
        cluster.elect("x", among: Array(all.prefix(count)), sharedAddress: shared)
        cluster.run(for: .seconds(6))
      }
    }
    cluster.elect("x", among: clone, sharedAddress: shared)
    cluster.run(for: .seconds(6))
    #expect(cluster.targets == ["a"] && cluster.gaps == 0)
    #expect(
      cluster.fixture.machine.decision.warnings.contains { $0.text.contains("more than one") })
    #expect(cluster.fixture.machine.savedState.disowned == ["https://x:8200"])
  }

  enum Trouble: CaseIterable {
    case crash, bothElect, seal
  }

  @Test(arguments: modes, Trouble.allCases)
  func ourNextLeaderGetsTheClients(mode: FakeCluster.Mode, trouble: Trouble) throws {
    let cluster = try siteWithMarkedClone(mode)
    cluster.nodes["a"] = nil
    cluster.elect(nil, among: ["b", "c"])
    if trouble == .seal { for host in ours { cluster.nodes[host] = .sealed } }
    if trouble == .bothElect { cluster.elect("y", among: clone) }
    cluster.run(for: .seconds(4))
    #expect(cluster.target == nil)
    if trouble == .seal {
      let reason = try #require(cluster.fixture.status.lastError)
      #expect(reason.contains("if it is the right one, stop the old nodes"))
    }
    cluster.elect("b", among: ["b", "c"], notifiesConsul: false)
    cluster.run(for: .milliseconds(400))
    #expect(cluster.target == "b")
    cluster.run(for: .seconds(5))
    #expect(cluster.targets == ["a", "b"] && cluster.target == "b")
  }

  @Test(arguments: modes, [Duration.zero, .milliseconds(300)])
  func ourLeaderKeepsTheClientsAfterARestart(mode: FakeCluster.Mode, distance: Duration) throws {
    let cluster = try restart(siteWithMarkedClone(mode), mode)
    cluster.delay = { ours.contains($0.host) ? distance : .zero }
    cluster.run(for: .seconds(6), order: clone + ours)
    #expect(cluster.targets == ["a"] && cluster.gaps == 0)
  }

  @Test(arguments: modes) func aClusterAtRestGetsNoLeaderQuery(mode: FakeCluster.Mode) throws {
    let cluster = try siteWithMarkedClone(mode)
    cluster.stop(clone)
    cluster.run()
    cluster.run(for: .seconds(5))
    #expect(!cluster.requests.contains { $0.path == "/v1/sys/leader" })
  }

  @Test(arguments: modes) func aVoteOfAnEarlierDisputeDoesNotCount(mode: FakeCluster.Mode) throws {
    let cluster = try site(mode)
    // The standbys vote for `b`, and then `a` takes over again without a dispute.
    cluster.elect("b", among: ["b", "c"])
    cluster.run(for: .milliseconds(1500))
    cluster.elect("b", among: ours)
    cluster.run()
    cluster.elect(nil, among: ours)
    cluster.run()
    cluster.elect("a", among: ours)
    cluster.run()
    cluster.delay = {
      ours.contains($0.host) && $0.host != "a" && $0.path == "/v1/sys/leader"
        ? .milliseconds(300) : .zero
    }
    cluster.elect("x", among: clone)
    cluster.run(for: .seconds(6))
    #expect(cluster.targets == ["a", "b"] && cluster.target == "a")
    #expect(cluster.fixture.machine.savedState.disowned == ["https://x:8200"])
  }

  @Test(arguments: modes) func marksOutlastABlipOfOurNetwork(mode: FakeCluster.Mode) throws {
    let cluster = try siteWithMarkedClone(mode)
    let healthy = cluster.nodes
    cluster.lose(ours + clone)
    cluster.run(for: .seconds(5))
    // Both clusters have elected meanwhile, and the clone's nodes respond first.
    cluster.nodes = healthy
    cluster.elect("y", among: clone, notifiesConsul: false)
    cluster.nodes["a"] = nil
    cluster.elect(nil, among: ["b", "c"], notifiesConsul: false)
    cluster.run(for: .seconds(5))
    cluster.elect("b", among: ["b", "c"])
    cluster.run()
    #expect(cluster.targets == ["a", "b"] && cluster.target == "b")
  }

  @Test(arguments: modes) func marksOutlastOurLastFamiliarNode(mode: FakeCluster.Mode) throws {
    let cluster = try siteWithMarkedClone(mode)
    cluster.stop(["b", "c"])
    cluster.elect("a", among: ["a", "d", "e"])
    cluster.elect("y", among: clone)
    cluster.run(for: .seconds(2))
    cluster.nodes["a"] = nil
    cluster.elect(nil, among: ["d", "e"], notifiesConsul: false)
    cluster.elect("z", among: clone, notifiesConsul: false)
    cluster.run(for: .seconds(5))
    cluster.elect("d", among: ["d", "e"])
    cluster.run()
    #expect(cluster.targets == ["a", "d"] && cluster.target == "d")
  }

  enum Silence: CaseIterable {
    case redacted, closedClusterPort, lateProbe
  }

  @Test(arguments: modes, Silence.allCases)
  func anUnfamiliarNodeDoesNotReplaceAnActiveTarget(mode: FakeCluster.Mode, silence: Silence) throws
  {
    let cluster = try site(mode)
    if silence == .closedClusterPort {
      for host in ["b", "c"] { cluster.nodes[host] = FakeCluster.Node(status: 474) }
    }
    if silence == .lateProbe {
      cluster.delay = { $0.host == "a" ? .milliseconds(1500) : .zero }
      cluster.run(for: .milliseconds(500))
    }
    cluster.elect("x", among: silence == .closedClusterPort ? ["x"] : clone)
    if silence == .redacted { for host in ours + clone { cluster.nodes[host]?.isRedacted = true } }
    cluster.run(for: .seconds(1))
    cluster.delay = { _ in .zero }
    cluster.run(for: .seconds(6))
    #expect(cluster.targets == ["a"] && cluster.gaps == 0)
  }

  enum Challenge: CaseIterable {
    case noStandby, criticalCheck, deregistered, outvoted
  }

  @Test(arguments: Challenge.allCases)
  func anUnfamiliarNodeReplacesATargetThatIsChallenged(challenge: Challenge) throws {
    let cluster = try site(.consul, hosts: challenge == .noStandby ? ["a"] : ours)
    if challenge == .criticalCheck { cluster.criticalChecks["a"] = "serfHealth" }
    if challenge == .deregistered { cluster.registered = ["b", "c"] }
    cluster.elect("d", among: challenge == .outvoted ? ["b", "c", "d"] : ["d"])
    if challenge != .outvoted {
      for host in ours + ["d"] { cluster.nodes[host]?.isRedacted = true }
    }
    cluster.run()
    #expect(cluster.target == "d")
  }

  /// The cut-off standby still names the deposed leader.
  @Test(arguments: modes) func aStandbyWithoutALeaderMakesNoTie(mode: FakeCluster.Mode) throws {
    let cluster = try site(mode, hosts: ours + ["d"])
    cluster.nodes["b"]?.status = 474
    cluster.elect("c", among: ["c", "d"])
    cluster.run()
    #expect(cluster.target == "c" && cluster.gaps == 0)
  }

  // MARK: A leader that gives no vote

  private static let noVote = (
    path: "/v1/sys/leader",
    result: OutboundResult.failure(OutboundFailure(kind: .timedOut, reason: "timed out"))
  )

  @Test(arguments: FakeCluster.Mode.allCases)
  func aDeposedLeaderWithoutAVoteLosesToAMajority(mode: FakeCluster.Mode) throws {
    let cluster = try site(mode)
    cluster.nodes["a"]?.override = Self.noVote
    cluster.elect("b", among: ["b", "c"], notifiesConsul: false)
    cluster.run(for: .seconds(4))
    #expect(cluster.target == "b")
  }

  @Test(arguments: modes) func aLargerCloneDoesNotOutvoteALeaderWithoutAVote(mode: FakeCluster.Mode)
    throws
  {
    let cluster = try site(mode)
    cluster.nodes["a"]?.override = Self.noVote
    cluster.elect("x", among: clone + ["v", "w"])
    cluster.run(for: .seconds(6))
    #expect(cluster.targets == ["a"] && cluster.gaps == 0)
  }

  // MARK: No state needs an operator

  @Test(arguments: [(FakeCluster.Mode.consul, true), (.consul, false), (.direct, true)])
  func theCloneGetsTheClientsOnceOursIsGone(mode: FakeCluster.Mode, stops: Bool) throws {
    let cluster = try siteWithMarkedClone(mode)
    if stops { for host in ours { cluster.nodes[host] = nil } } else { cluster.registered = clone }
    cluster.run(for: .seconds(15))
    #expect(cluster.target == "x")
  }

  enum Meeting: CaseIterable {
    case atTheStart, inAnElection, whileStopped, whileSealed, afterConsulsLoss
  }

  @Test(arguments: modes, Meeting.allCases)
  func oursGetsTheClientsWhenTheCloneStops(mode: FakeCluster.Mode, meeting: Meeting) throws {
    var cluster = try site(mode)
    switch meeting {
    case .atTheStart: break
    case .inAnElection: cluster.elect(nil, among: ours)
    case .whileStopped: cluster.stop(ours)
    case .whileSealed: for host in ours { cluster.nodes[host] = .sealed }
    case .afterConsulsLoss: cluster.registered = []
    }
    cluster.run(for: .seconds(1.5))
    cluster.elect("x", among: clone)
    if meeting == .atTheStart { cluster = try restart(cluster, mode) }
    cluster.run(for: .seconds(5))
    cluster.elect("a", among: ours)
    cluster.run(for: .seconds(5))
    cluster.stop(clone)
    cluster.run()
    #expect(cluster.target == "a")
  }

  @Test(arguments: modes) func aTieGivesNoTargetAndSaysWhy(mode: FakeCluster.Mode) throws {
    let before = try site(mode)
    before.elect("x", among: clone)
    let cluster = try restart(before, mode)
    cluster.run(for: .seconds(5))
    #expect(cluster.target == nil)
    #expect(cluster.fixture.status.lastError?.hasSuffix("stop the wrong cluster") == true)
    #expect(!cluster.logged("warning multiple_active_nodes").isEmpty)
    let families = cluster.fixture.metrics.families(
      cluster.fixture.cell.load(), at: cluster.fixture.clock.now)
    #expect(families.first { $0.name == "active_candidates" }?.samples.first?.value == 2)
    cluster.stop(["z"])
    cluster.run()
    #expect(cluster.target == "a")
  }

  @Test(arguments: modes, [true, false])
  func wipedNodesThatJoinUsCanLead(mode: FakeCluster.Mode, isSeenAsStandby: Bool) throws {
    let cluster = try siteWithMarkedClone(mode)
    for host in clone { cluster.nodes[host] = FakeCluster.Node(status: 501) }
    cluster.run()
    if isSeenAsStandby {
      cluster.elect("a", among: ours + clone)
      cluster.run()
    }
    cluster.elect("y", among: ours + clone)
    cluster.run()
    #expect(cluster.target == "y")
    cluster.elect("x", among: ours + clone)
    cluster.run()
    #expect(cluster.target == "x")
  }

  // MARK: Ordinary failovers are not taken for a clone

  enum Complication: CaseIterable {
    case none, joinedLater, restart, emptyList
  }

  @Test(arguments: Seeds.sample(modes), Complication.allCases)
  func threeOfFiveElectWhileTwoHang(mode: FakeCluster.Mode, complication: Complication) throws {
    let three = ["c", "d", "e"]
    var cluster = try site(mode, hosts: ["a", "b"] + (complication == .joinedLater ? [] : three))
    cluster.elect("a", among: ["a", "b"] + three)
    cluster.run(for: .seconds(5))

    for host in ["a", "b"] { cluster.nodes[host] = .unreachable }
    if complication == .restart { cluster = try restart(cluster, mode) }
    cluster.delay = { ["a", "b"].contains($0.host) ? $0.timeout : .zero }
    cluster.elect(nil, among: three, notifiesConsul: false)
    if complication == .emptyList {
      let list = cluster.registered
      cluster.registered = []
      cluster.run(for: .seconds(1))
      cluster.registered = list
    }
    cluster.run(for: .seconds(5))
    cluster.elect("c", among: three, notifiesConsul: false)
    cluster.run(for: .milliseconds(200))
    #expect(cluster.target == "c")
    cluster.run(for: .seconds(5))
    #expect(cluster.target == "c")
  }

  @Test(arguments: modes) func aFormerLeaderMayBeTheOnlySurvivor(mode: FakeCluster.Mode) throws {
    let cluster = try site(mode)
    cluster.elect("b", among: ours)
    cluster.run()
    cluster.stop(["b", "c"])
    cluster.elect("a", among: ["a"])
    cluster.run(for: .milliseconds(200))
    #expect(cluster.target == "a")
  }

  @Test(arguments: modes) func aQuotaOnOneVoteDelaysNoFailover(mode: FakeCluster.Mode) throws {
    let cluster = try site(mode)
    var rejection = OutboundResponse(status: 429, body: Array(#"{"errors":["quota"]}"#.utf8))
    rejection.fields["retry-after"] = "60"
    cluster.nodes["c"]?.override = ("/v1/sys/leader", .success(rejection))
    for (old, new) in [("a", "b"), ("b", "a")] {
      cluster.elect(new, among: [new])
      cluster.run(for: .milliseconds(300))
      #expect(cluster.target == new)
      cluster.elect(new, among: [old])
      cluster.run()
    }
    #expect(cluster.gaps == 0)
  }
}
