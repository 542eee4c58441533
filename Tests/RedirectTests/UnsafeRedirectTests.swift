import HTTP1
import Redirect
import Testing

private func relay(_ name: String = "Agent", _ version: String = "2.0.1") -> String {
  "Vault \(name) API Proxy/\(version) (+https://www.vaultproject.io/; go1.26.3)"
}

private let go = "Go-http-client/1.1"
private let cli = "User-Agent: \(go)\r\nX-Vault-Request: true\r\n"
private let snapshot = "/v1/sys/storage/raft/snapshot"

private func put(_ path: String, by agent: String, bytes: Int = 20) -> Fixture.Request {
  Fixture.Request(
    method: .put, target: path, fields: "Content-Length: \(bytes)\r\nuser-agent: \(agent)\r\n")
}

private func stream(by agent: String) -> Fixture.Request {
  Fixture.Request(
    method: .post, target: "/v1/auth/token/create",
    fields: "Transfer-Encoding: chunked\r\nUser-Agent: \(agent)\r\n")
}

@Suite struct UnsafeRedirectTests {
  @Test(
    "An unsafe request gets 421 at once, also while no node is active",
    arguments: [
      (put("/v1/auth/token/create", by: "\(relay()); \(go)"), UnsafeRedirect.agentBody),
      (put("/v1/kv/a", by: "\(relay("Proxy")); curl/8.1"), .agentBody),
      (put("/v1/kv/a", by: "\(relay("Agent", "1.21.4+ent")); \(go)"), .agentBody),
      (put("/v1/kv/a", by: "\(relay("Agent", "2.6.0")); \(go)"), .agentBody),
      (put("/v1/kv/a", by: "\(relay("Proxy", "3.0.0")); \(go)"), .agentBody),
      (put("/v1/kv/a", by: relay()), .agentBody),
      (put("/v1/sys/leases/renew", by: "\(relay()); \(go)"), .agentBody),
      (stream(by: "vault-client-go/0.4.3 (Linux amd64; Go go1.22)"), .streamedBody),
      (stream(by: "python-requests/2.34.2"), .streamedBody),
      (stream(by: "Python/3.11 aiohttp/3.14.0"), .streamedBody),
      (Fixture.Request(target: snapshot, fields: cli), .snapshotSave),
      (Fixture.Request(target: "/v1/a/b/sys/storage/raft/snapshot?x", fields: cli), .snapshotSave),
      (Fixture.Request(method: .post, target: snapshot, fields: cli), .snapshotRestore),
      (Fixture.Request(method: .post, target: snapshot + "-force", fields: cli), .snapshotRestore),
    ])
  func refused(_ request: Fixture.Request, _ reason: UnsafeRedirect) {
    var request = request
    request.mayHold = true
    let (outcome, text) = Fixture().send(request)
    #expect(outcome == .rejected(status: 421, reason: reason.rawValue))
    #expect(text.hasSuffix("\r\n\r\n{\"errors\":[\"\(reason.message)\"]}\n"))
  }

  @Test(
    "Requests that survive a redirect get one",
    arguments: [
      put("/v1/kv/a", by: "\(relay()); \(go)", bytes: 0),
      put("/v1/auth/approle/role/a/secret-id", by: "\(relay()); \(go)", bytes: "null".count),
      put("/v1/sys/leases/renew", by: relay()),
      put("/v1/sys/leases/renew", by: relay("Agent", "2.7.2")),
      put("/v1/team/auth/token/renew-self", by: relay("Proxy")),
      put("/v1/auth/token/renew-self", by: "\(relay()); \(go)"),
      put("/v1/auth/approle/login", by: "Vault Agent Auto-Auth/2.0.1"),
      put("/v1/kv/a", by: go),
      put("/v1/kv/a", by: "vault-client-go/0.4.3 (Linux amd64; Go go1.22)"),
      put("/v1/kv/a", by: "python-requests/2.34.2"),
      put("/v1/kv/a", by: "Python/3.11 aiohttp/3.14.0"),
      stream(by: go),
      stream(by: "Python/3.11 websockets/15.0"),
      stream(by: "Python-urllib/3.11"),
      Fixture.Request(target: snapshot, fields: "User-Agent: \(go)\r\n"),
      Fixture.Request(target: snapshot, fields: "User-Agent: curl/8\r\nX-Vault-Request: true\r\n"),
      Fixture.Request(target: snapshot + "-auto/config", fields: cli),
    ])
  func redirected(_ request: Fixture.Request) throws {
    let fixture = Fixture()
    fixture.cell.publish(try node("vault-a"))
    let (outcome, text) = fixture.send(request)
    #expect(outcome.status == 307)
    // Vault's Go client never reads a body here, and would open a connection for each call.
    #expect(text.contains("\r\nContent-Length: 0\r\n") && text.hasSuffix("\r\n\r\n"))
  }
}
