import Redirect
import Sys
import TestSupport
import Testing

@testable import Discovery

/// Consul loses the active node `a`, as after a SIGHUP to Vault, and the nodes are probed.
struct LostRegistrationTests {
  /// A redirector, with a Consul and nodes that respond to each request within a step.
  private final class Deployment {
    private static let step = Duration.milliseconds(50)

    private(set) var fixture: MachineFixture
    /// The nodes' responses. Those of any other node stay open.
    var nodes = [
      "a": vaultResponse(200, cluster: "ours"), "b": vaultResponse(429, cluster: "ours"),
    ]
    /// Every node that has been the target since the last start.
    private(set) var targets: Set<String> = []
    private var index = 7
    private var catalog = OutboundResponse(status: 500)
    private var hasCatalogChanged = false
    private var open: [(query: Query, request: OutboundRequest)] = []

    init(verifies: Bool = true) throws {
      fixture = try Self.start(verifies: verifies, saved: SavedState(options: ""))
      list([entry("a"), standby])
      run(for: .seconds(1))
      try #require(fixture.node == "a")
    }

    private static func start(verifies: Bool, saved: SavedState) throws -> MachineFixture {
      try .consul(rules: SelectionRules(scheme: .https), verifies: verifies, saved: saved)
    }

    func restart(verifies: Bool = true, keepsTarget: Bool = true) throws {
      var saved = fixture.machine.savedState
      // The next fixture's clock starts over.
      saved.target?.confirmed = ManualClock().now.epochSeconds
      fixture = try Self.start(verifies: verifies, saved: keepsTarget ? saved : saved.withoutTarget)
      open = []
      targets = []
      hasCatalogChanged = true
    }

    func list(_ entries: [String], isPartial: Bool = false) {
      index += 1
      catalog = consulResponse(entries.joined(separator: ","), index: "\(index)")
      if isPartial { catalog.fields["x-consul-results-filtered-by-acls"] = "true" }
      hasCatalogChanged = true
    }

    func failConsul() {
      catalog = OutboundResponse(status: 500)
      hasCatalogChanged = true
    }

    func run(for time: Duration) {
      for _ in 0..<Int(time / Self.step) {
        let requests = open + fixture.due()
        open = []
        for (query, request) in requests {
          guard let response = response(to: query, request) else {
            open.append((query, request))
            continue
          }
          fixture.machine.handle(.success(response), of: query, now: fixture.clock.now)
          if let node = fixture.node { targets.insert(node) }
        }
        fixture.clock.advance(by: Self.step)
      }
    }

    private func response(to query: Query, _ request: OutboundRequest) -> OutboundResponse? {
      switch query {
      case .probe(.health): return nodes[request.host]
      case .probe(.leader): return OutboundResponse(status: 404)
      case .source:
        guard hasCatalogChanged else { return nil }
        hasCatalogChanged = false
        return catalog
      }
    }

    var warns: Bool { fixture.status.warnings.contains(.activeNodeDeregistered) }
    var loggedWarnings: Int { fixture.logged.lines(containing: "active_node_deregistered").count }

    var gauge: Double? {
      let families = fixture.metrics.families(fixture.cell.load(), at: fixture.clock.now)
      return families.first { $0.name == "active_node_deregistered" }?.samples.first?.value
    }
  }

  private static let standby = entry("b", tags: #"["standby"]"#, nodeAddress: "10.0.0.2")
  private static let successor = entry("b", nodeAddress: "10.0.0.2")

  private func warning() throws -> Deployment {
    let deployment = try Deployment()
    deployment.list([Self.standby])
    deployment.run(for: .seconds(7))
    try #require(deployment.warns)
    return deployment
  }

  // MARK: The warning

  @Test(arguments: [[], [standby]]) func theWarningFollowsTheGrace(catalog: [String]) throws {
    let deployment = try Deployment()
    deployment.list(catalog)
    deployment.run(for: .seconds(5))
    #expect(!deployment.warns)
    #expect(deployment.gauge == 0)
    deployment.run(for: .seconds(2))
    #expect(deployment.warns)
    #expect(deployment.gauge == 1)
    #expect(deployment.loggedWarnings == 1)
    #expect(deployment.fixture.node == "a")
    #expect(!deployment.fixture.status.warnings.contains(.lastKnownNode))
  }

  @Test func theRemedyBeginsWithTheAgentAndNotWithARestartOfVault() throws {
    let remedy = try #require(warning().fixture.status.warnings.first).remedy
    #expect(remedy.hasPrefix("start the Consul agent"))
  }

  @Test func theRemedyNamesACLsAndTheTokenBeforeAnyChangeToVault() throws {
    let deployment = try Deployment()
    deployment.list([])
    deployment.run(for: .seconds(10))
    let remedy = try #require(deployment.fixture.status.warnings.first).remedy
    let beforeChange = remedy.split(separator: "service_registration")[0]
    #expect(beforeChange.contains("ACLs"))
    #expect(beforeChange.contains("CONSUL_HTTP_TOKEN_FILE"))
    #expect(!remedy.contains("restart"))
  }

  @Test func aProbeFromWithinTheGraceRaisesNothing() throws {
    let deployment = try Deployment()
    deployment.list([Self.standby])
    deployment.run(for: .seconds(4))
    let active = deployment.nodes.removeValue(forKey: "a")
    deployment.run(for: .milliseconds(1500))
    deployment.nodes["a"] = active
    deployment.run(for: .milliseconds(50))
    #expect(deployment.loggedWarnings == 0)
  }

  @Test(arguments: [true, false]) func aPlannedStopRaisesNothing(pauseLasts: Bool) throws {
    let deployment = try Deployment()
    deployment.fixture.machine.isTargetPaused = true
    deployment.list([Self.standby])
    deployment.run(for: .seconds(1))
    deployment.fixture.machine.isTargetPaused = pauseLasts
    deployment.run(for: .seconds(pauseLasts ? 6 : 3))
    deployment.nodes["a"] = vaultResponse(503)
    deployment.run(for: .seconds(7))
    #expect(deployment.fixture.node == nil)
    #expect(deployment.loggedWarnings == 0)
  }

  @Test func anAgentThatIsStillRestartingRaisesNothing() throws {
    let deployment = try Deployment()
    deployment.list([Self.standby])
    deployment.run(for: .seconds(1))
    deployment.failConsul()
    deployment.run(for: .seconds(8))
    #expect(deployment.loggedWarnings == 0)
  }

  @Test func neitherAPartialListNorAFailureEndsTheWarning() throws {
    let deployment = try warning()
    deployment.list([Self.standby], isPartial: true)
    deployment.run(for: .seconds(2))
    #expect(deployment.warns)
    deployment.failConsul()
    deployment.run(for: .seconds(2))
    #expect(deployment.warns)
    deployment.list([Self.standby])
    for _ in 0..<8 {
      deployment.run(for: .seconds(1))
      #expect(deployment.warns)
    }
    #expect(deployment.loggedWarnings == 1)
  }

  @Test(arguments: [true, false]) func theWarningEndsWhenTheNodeIsListed(isPartial: Bool) throws {
    let deployment = try warning()
    deployment.list([entry("a"), Self.standby], isPartial: isPartial)
    deployment.run(for: .milliseconds(50))
    #expect(deployment.gauge == 0)
  }

  @Test func theWarningEndsWithAnotherTarget() throws {
    let deployment = try warning()
    deployment.nodes["a"] = vaultResponse(429, cluster: "ours")
    deployment.nodes["b"] = vaultResponse(200, cluster: "ours")
    deployment.run(for: .seconds(2))
    #expect(deployment.fixture.node == "b")
    #expect(deployment.gauge == 0)
  }

  // MARK: A restart

  @Test(arguments: [[], [standby]]) func eachRestartKeepsTheNode(catalog: [String]) throws {
    let deployment = try Deployment()
    deployment.list(catalog)
    for _ in 0..<2 {
      try deployment.restart()
      deployment.run(for: .milliseconds(200))
      #expect(deployment.fixture.node == "a")
      #expect(deployment.fixture.logged.lines(containing: "no_active_node").isEmpty)
      deployment.list(catalog)
      deployment.run(for: .seconds(7))
      #expect(deployment.fixture.node == "a")
      #expect(deployment.warns)
    }
  }

  @Test func theNodeOutlastsListsAndARestartBeforeItsFirstResponse() throws {
    let deployment = try warning()
    let active = deployment.nodes.removeValue(forKey: "a")
    for _ in 0..<2 {
      try deployment.restart()
      for _ in 0..<3 {
        deployment.list([Self.standby])
        deployment.run(for: .milliseconds(100))
      }
      #expect(deployment.fixture.node == nil)
    }
    deployment.nodes["a"] = active
    deployment.run(for: .milliseconds(50))
    #expect(deployment.fixture.node == "a")
  }

  @Test func aNodeThatIsNoLongerActiveIsProbedUntilThereIsATarget() throws {
    let deployment = try warning()
    deployment.nodes["a"] = vaultResponse(429, cluster: "ours")
    try deployment.restart()
    deployment.run(for: .seconds(1))
    deployment.list([Self.standby])
    deployment.run(for: .seconds(1))
    #expect(deployment.targets == [])
    #expect(deployment.fixture.machine.probedHosts == ["a", "b"])
    #expect(deployment.fixture.machine.savedState.target == nil)
    deployment.nodes["b"] = vaultResponse(200, cluster: "ours")
    deployment.run(for: .seconds(1))
    #expect(deployment.fixture.machine.probedHosts == ["b"])
  }

  @Test func aListedLeaderIsAwaited() throws {
    let deployment = try warning()
    deployment.list([Self.successor])
    deployment.nodes["b"] = nil
    try deployment.restart()
    deployment.run(for: .milliseconds(500))
    deployment.nodes["b"] = vaultResponse(200, cluster: "ours")
    deployment.run(for: .milliseconds(500))
    #expect(deployment.targets == ["b"])
  }

  @Test(arguments: [[], [standby]])
  func anotherClusterAtTheSavedAddressGetsNoClient(catalog: [String]) throws {
    let deployment = try Deployment()
    deployment.list(catalog)
    deployment.nodes["a"] = vaultResponse(200, cluster: "staging")
    try deployment.restart()
    deployment.run(for: .seconds(35))
    #expect(deployment.targets == [])
  }

  @Test(arguments: [(false, false), (false, true), (true, false)])
  func bothProcessesMustProbe(oldVerifies: Bool, newVerifies: Bool) throws {
    let deployment = try Deployment(verifies: oldVerifies)
    deployment.list([Self.standby])
    try deployment.restart(verifies: newVerifies)
    deployment.run(for: .seconds(2))
    #expect(deployment.targets == [])
  }

  /// As in the restart's trial, set-up and the diagnosis.
  @Test func withoutTheSavedTargetNoNodeIsFound() throws {
    let deployment = try warning()
    try deployment.restart(keepsTarget: false)
    deployment.run(for: .seconds(2))
    #expect(deployment.targets == [])
  }
}
