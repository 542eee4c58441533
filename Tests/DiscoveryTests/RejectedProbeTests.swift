@testable import Discovery
import Redirect
import Testing

@Suite("Rate limits and client certificates: a rejected probe does not mean that the node is down")
struct RejectedProbeTests {
  private static func quota(retryAfter: String? = nil) -> OutboundResult {
    let body = #"{"errors":["request path \"sys/health\": rate limit quota exceeded"]}"#
    var response = OutboundResponse(status: 429, body: Array(body.utf8))
    response.fields["retry-after"] = retryAfter
    return .success(response)
  }

  private func cluster(rejectingWith result: OutboundResult) throws -> FakeCluster {
    let cluster = try FakeCluster(["a", "b"])
    cluster.nodes = ["a": .active("a"), "b": .standby(of: "a")]
    cluster.run()
    cluster.nodes["a"]?.override = ("", result)
    return cluster
  }

  @Test(
    "Probes obey Retry-After, else slow down to two a second",
    arguments: [(nil, 20), ("0", 20), ("soon", 20), ("5", 2)] as [(String?, Int)])
  func pace(retryAfter: String?, most: Int) throws {
    let cluster = try cluster(rejectingWith: Self.quota(retryAfter: retryAfter))
    cluster.run(for: .seconds(10))
    #expect((2...most).contains(cluster.requests.count { $0.host == "a" }))
    #expect(cluster.target == "a")
    #expect(cluster.fixture.status.lastError?.contains("rate limit quota exceeded") == true)
    // Fast probes would use up the refilled quota.
    cluster.nodes["a"]?.override = nil
    cluster.run(for: .seconds(10))
    #expect((2...20).contains(cluster.requests.count { $0.host == "a" }))
  }

  @Test(
    "A seed's rate limit on sys/leader is obeyed",
    arguments: [(nil, 20), ("5", 2)] as [(String?, Int)])
  func seed(retryAfter: String?, most: Int) throws {
    let cluster = try FakeCluster(["seed"], areSeeds: true)
    cluster.nodes["seed"] = .init(
      status: 429, override: ("leader", Self.quota(retryAfter: retryAfter)))
    cluster.run(for: .seconds(10))
    #expect((2...most).contains(cluster.requests.count { $0.path.hasSuffix("leader") }))
    #expect(cluster.fixture.status.lastError?.contains("rate limit quota exceeded") == true)
  }

  private static let rejections = [
    quota(), .failure(OutboundFailure(kind: .clientCertificate, reason: "set VAULT_CLIENT_CERT")),
  ]

  @Test("The node stays until the stale limit, with one warning", arguments: rejections)
  func kept(result: OutboundResult) throws {
    let cluster = try cluster(rejectingWith: result)
    cluster.run(for: .seconds(10))
    #expect(cluster.target == "a")
    let warnings = cluster.logged("warning discovery_warning")
    try #require(warnings.count == 1)
    #expect(warnings[0].contains(HealthReport(result).state.text))
    cluster.fixture.clock.advance(by: .seconds(290))
    cluster.run()
    #expect(cluster.target == nil)
  }

  @Test("The node yields to another that returns 200", arguments: rejections)
  func yields(result: OutboundResult) throws {
    let cluster = try cluster(rejectingWith: result)
    cluster.run()
    cluster.nodes["b"] = .active("b")
    cluster.run()
    #expect(cluster.target == "b")
  }
}
