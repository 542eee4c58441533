@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Where the passthrough port connects to")
struct RoutingTests {
  private func address(_ host: String, _ port: UInt16 = 8200) throws -> SocketAddress {
    try #require(SocketAddress(numeric: host, port: port))
  }

  /// For a Consul node `vault-a`, which is registered at 10.0.0.1.
  private func routing(
    resolved: [String]?, allowed: [String]? = nil, listener: String? = nil
  ) throws -> Routing {
    let target = try #require(RedirectTarget(scheme: .https, host: "vault-a", port: 8200))
    var member = Member(ActiveNode(target: target, name: "vault-a"))
    member.registeredAddress = try address("10.0.0.1")
    var targets = TargetGuard(
      allowed: try allowed?.map { try TargetPattern($0) },
      listeners: try listener.map { [try address($0)] } ?? [])
    targets.found["vault-a"] = try resolved?.map { try address($0, 0) }
    return Routing(member, targets) { _ in resolved != nil }
  }

  @Test("The name comes first, and then the registered address")
  func order() throws {
    #expect(try routing(resolved: nil) == .pending)
    #expect(
      try routing(resolved: ["127.0.1.1"]) == .found([address("127.0.1.1"), address("10.0.0.1")]))
    #expect(try routing(resolved: ["10.0.0.1"]) == .found([address("10.0.0.1")]))
    #expect(try routing(resolved: []) == .found([address("10.0.0.1")]))
  }

  @Test("A permitted name does not permit an address that was only registered beside it")
  func allowed() throws {
    #expect(
      try routing(resolved: ["10.0.0.2"], allowed: ["vault-*"]) == .found([address("10.0.0.2")]))
    guard case .impossible(let reason) = try routing(resolved: [], allowed: ["vault-*"]) else {
      Issue.record("the registered address was not rejected")
      return
    }
    #expect(reason.contains("10.0.0.1:8200"))
    #expect(reason.contains("--allow-target"))
  }

  @Test("Our own listener is left out", arguments: ["127.0.0.1", "0.0.0.0"])
  func own(host: String) throws {
    #expect(
      try routing(resolved: [host, "10.0.0.2"], listener: "0.0.0.0")
        == .found([address("10.0.0.2"), address("10.0.0.1")]))
  }
}
