import Redirect
import Sys
import Testing

@testable import Discovery

struct VaultPortTests {
  @Test(
    "A failure on Vault's port names --vault-seed, and keeps its cause", arguments: [8200, 8500])
  func hint(port: Int) throws {
    let access = try ConsulAccess(
      address: "consul:\(port)", datacenter: nil, namespace: nil, partition: nil,
      environment: Environment([:]))
    let rules = SelectionRules(mode: .tag, activeTag: "active", requiredTags: [], scheme: .https)
    var watch = ConsulWatch(try ConsulSettings(access: access, rules: rules), userAgent: "test")
    let failure = OutboundFailure(kind: .tls, reason: "the cause", tlsFault: nil)
    guard case .failure(let reason) = watch.handle(.failure(failure), now: .zero, random: 0) else {
      Issue.record("expected a failure")
      return
    }
    #expect(reason.contains("--vault-seed") == (port == 8200))
    #expect(reason.contains("the cause"))
  }
}
