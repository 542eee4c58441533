import Redirect
import Sys
import Telemetry
import TestSupport
import Testing

@testable import Discovery

private let day: Int64 = 86_400

struct NodeCertificateTests {
  private static func certificate(
    _ name: String, _ role: NodeCertificate.Role = .leaf, left: Int64, lifetime: Int64 = 100 * day
  ) -> NodeCertificate {
    let end = ManualClock().now.epochSeconds + left
    return NodeCertificate(
      role: role, subject: "CN=\(name)", commonName: name, serial: "01", notBefore: end - lifetime,
      notAfter: end)
  }

  private let leaf = certificate("leaf", left: 50 * day)
  private let authority = certificate("issuer", .authority, left: 20 * day, lifetime: 200 * day)
  private let ending = certificate("ending", left: 2 * day)

  /// `a` leads, and `b` has led before, so that seeds know both.
  private func start(_ mode: FakeCluster.Mode, with certificates: [NodeCertificate]) throws
    -> FakeCluster
  {
    let cluster = try FakeCluster(["a", "b"], mode: mode)
    for (leader, standby) in [("b", "a"), ("a", "b")] {
      cluster.nodes = [leader: .active(leader), standby: .standby(of: leader)]
      for host in ["a", "b"] { cluster.nodes[host]?.handshake = ("health", certificates) }
      cluster.run()
      try #require(cluster.target == leader)
    }
    return cluster
  }

  @Test(
    arguments: [
      (100 * day, 4 * day, day), (day, 3456, 864), (3650 * day, 60 * day, 7 * day),
    ] as [(Int64, Int64, Int64)])
  func stepsAreFractionsWithACap(lifetime: Int64, warning: Int64, critical: Int64) {
    let certificate = Self.certificate("a", left: 0, lifetime: lifetime)
    let secondsLeft = [warning + 1, warning, critical + 1, critical, -1]
    let stages = secondsLeft.map { certificate.stage(at: certificate.notAfter - $0) }
    #expect(stages == [.farOff, .warning, .warning, .critical, .critical])
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func eachNodeHasItsLeafAndItsCA(mode: FakeCluster.Mode) throws {
    let cluster = try start(mode, with: [leaf, authority])
    let ends = cluster.gauge("not_after_timestamp_seconds")
    let lifetimes = cluster.gauge("lifetime_seconds")
    for node in ["https://a:8200", "https://b:8200"] {
      #expect(ends["\(node) leaf leaf"] == leaf.notAfter)
      #expect(ends["\(node) ca issuer"] == authority.notAfter)
      #expect(lifetimes["\(node) leaf leaf"] == 100 * day)
      #expect(lifetimes["\(node) ca issuer"] == 200 * day)
    }
    #expect(cluster.dates == ["a:8200": authority.notAfter, "b:8200": authority.notAfter])
    #expect(cluster.warnings.isEmpty)
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func onlyANewConnectionChangesThem(mode: FakeCluster.Mode) throws {
    let cluster = try start(mode, with: [ending])
    cluster.nodes["a"]?.handshake = nil
    cluster.nodes["b"]?.handshake = ("health", [leaf])
    cluster.run()
    #expect(cluster.dates == ["a:8200": ending.notAfter, "b:8200": leaf.notAfter])
  }

  @Test func aLeaderQueryMayOpenTheConnection() throws {
    let cluster = try start(.seed, with: [ending])
    cluster.nodes["b"]?.handshake = ("leader", [leaf])
    cluster.run()
    #expect(cluster.dates["b:8200"] == leaf.notAfter)
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func aNodeHasThemOnlyWhileItResponds(mode: FakeCluster.Mode) throws {
    let cluster = try start(mode, with: [leaf])
    for kind in [OutboundFailure.Kind.refused, .timedOut, .tls, .clientCertificate] {
      cluster.nodes["b"]?.override = ("", .failure(OutboundFailure(kind: kind, reason: "failed")))
      cluster.run()
      #expect(cluster.dates == ["a:8200": leaf.notAfter])
      #expect(cluster.gauge("lifetime_seconds").count == 1)

      cluster.nodes["b"] = .sealed
      cluster.nodes["b"]?.handshake = ("health", [ending])
      cluster.run()
      #expect(cluster.dates["b:8200"] == ending.notAfter)
    }
    #expect(cluster.warnings.count == 1)
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func eachStepIsLoggedOnceAndChangesNothingElse(mode: FakeCluster.Mode) throws {
    let shared = Self.certificate("issuer", .authority, left: 35, lifetime: 500)
    let cluster = try start(mode, with: [leaf, shared])
    for host in ["a", "b"] { cluster.nodes[host]?.handshake = nil }
    let before = cluster.fixture.status
    #expect(cluster.warnings.isEmpty)
    // With 14 s left, with 2 s left, and after the end.
    for (seconds, count) in [(15, 1), (12, 2), (5, 2)] {
      cluster.run(for: .seconds(seconds))
      #expect(cluster.warnings.count == count)
    }
    let end = WallClock.text(shared.notAfter)
    for part in ["role=ca", "subject=CN=issuer", "serial=01", "expires=\(end)"] {
      #expect(cluster.warnings.allSatisfy { $0.contains(part) })
    }
    let after = cluster.fixture.status
    #expect(cluster.target == "a")
    #expect(after.nodes == before.nodes)
    #expect(after.warnings == before.warnings)
    #expect(after.lastError == before.lastError)
  }

  @Test(arguments: FakeCluster.Mode.allCases)
  func anotherClustersNodeIsLeftOut(mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["stray", "a", "b"], mode: mode)
    cluster.nodes = [
      "stray": .active("stray", cluster: "other"), "a": .active("a"), "b": .standby(of: "a"),
    ]
    cluster.nodes["stray"]?.handshake = ("", [ending])
    cluster.nodes["a"]?.handshake = ("", [leaf])
    cluster.run()
    #expect(cluster.dates == ["a:8200": leaf.notAfter])
    #expect(cluster.warnings.isEmpty)
  }

  @Test func aSeedThatHasNeverLedIsLeftOut() throws {
    let cluster = try FakeCluster(["balancer"], mode: .seed)
    cluster.nodes = ["balancer": .standby(of: "a"), "a": .active("a")]
    cluster.nodes["balancer"]?.handshake = ("", [ending])
    cluster.nodes["a"]?.handshake = ("", [leaf])
    cluster.run()
    #expect(cluster.dates == ["a:8200": leaf.notAfter])
    #expect(cluster.warnings.isEmpty)
  }

  @Test(arguments: [FakeCluster.Mode.direct, .seed])
  func anAliasIsLeftOut(mode: FakeCluster.Mode) throws {
    let cluster = try FakeCluster(["a", "alias"], mode: mode)
    cluster.fixture.names = ["a": ["192.0.2.11"], "alias": ["192.0.2.11"]]
    cluster.nodes["192.0.2.11"] = .active("a")
    cluster.nodes["192.0.2.11"]?.handshake = ("", [leaf])
    cluster.run()
    #expect(cluster.gauge("lifetime_seconds") == ["https://a:8200 leaf leaf": 100 * day])
  }

  /// Without a common server name, the two have connections of their own, and a proxy may route by name.
  @Test(arguments: ["vault", nil])
  func aSeedMayOpenTheConnectionThatItsLeaderUses(serverName: String?) throws {
    let cluster = try FakeCluster(["seed", "b"], mode: .seed, serverName: serverName)
    cluster.fixture.names = ["a": ["192.0.2.11"], "seed": ["192.0.2.11"]]
    cluster.nodes = ["seed": .active("a"), "a": .active("a"), "b": .standby(of: "a")]
    cluster.nodes["a"]?.handshake = ("", [ending])
    cluster.run()
    cluster.nodes["a"]?.handshake = nil
    cluster.nodes["b"]?.handshake = ("", [leaf])
    cluster.run()
    #expect(cluster.dates == ["a:8200": ending.notAfter])

    cluster.nodes["seed"]?.handshake = ("leader", [leaf])
    cluster.run()
    #expect(cluster.dates == ["a:8200": serverName == nil ? ending.notAfter : leaf.notAfter])
  }

  @Test func theMetricsHaveThoseOfEachRoleThatExpireFirst() throws {
    let hosts = (1...33).map { "node\($0)" }
    let cluster = try FakeCluster(hosts, mode: .direct)
    for host in hosts {
      cluster.nodes[host] = .sealed
      cluster.nodes[host]?.handshake = ("", [host == "node33" ? ending : leaf, authority])
    }
    cluster.run(for: .milliseconds(10))
    let ends = cluster.gauge("not_after_timestamp_seconds")
    #expect(ends.count == 64)
    #expect(ends["https://node33:8200 leaf ending"] == ending.notAfter)
  }
}

extension FakeCluster {
  fileprivate var warnings: [String] { logged("node_certificate_expiring") }

  /// By the node's address.
  fileprivate var dates: [String: Int64] {
    var dates: [String: Int64] = [:]
    for node in fixture.status.nodes { dates[node.address] = node.certificateNotAfter }
    return dates
  }

  /// By the values of the labels.
  fileprivate func gauge(_ name: String) -> [String: Int64] {
    let families = fixture.metrics.families(fixture.cell.load(), at: fixture.clock.now)
    let samples = families.filter { $0.name == "node_certificate_\(name)" }.flatMap(\.samples)
    return Dictionary(
      uniqueKeysWithValues: samples.map {
        ($0.labels.map(\.value).joined(separator: " "), Int64($0.value))
      })
  }
}
