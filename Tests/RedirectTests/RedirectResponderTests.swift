import HTTP1
import Redirect
import Synchronization
import Testing

@Suite("The response to a request")
struct RedirectResponderTests {
  @Test("A 307 repeats the target of the request byte for byte")
  func redirects() throws {
    let fixture = Fixture()
    fixture.cell.publish(try node("vault-a.example.com"))
    let response = fixture.send(.init(method: .put, target: "/v1/x?a=b%2Fc//d;e+f"))
    #expect(response.outcome == .responded(status: 307, locationHost: "vault-a.example.com"))
    #expect(
      response.text == """
        HTTP/1.1 307 Temporary Redirect\r
        Date: Sun, 06 Nov 1994 08:49:37 GMT\r
        Server: vault-redirector/1.2.3\r
        Cache-Control: no-store\r
        Content-Length: 0\r
        Location: https://vault-a.example.com:8200/v1/x?a=b%2Fc//d;e+f\r
        \r

        """)
  }

  @Test("Without a target, our own probe gets 508 at once, and other requests are held")
  func ownProbe() throws {
    let fixture = Fixture()
    let probe = Fixture.Request(
      target: "/v1/sys/health", mayHold: true, fields: "User-Agent: vault-redirector/1.2.3\r\n")
    #expect(fixture.send(probe).outcome.status == 508)
    #expect(fixture.send(.init(mayHold: true, fields: "User-Agent: vault\r\n")).outcome == .hold)
    fixture.cell.publish(try node("a"))
    #expect(fixture.send(probe).outcome.status == 307)
  }

  @Test(
    "An absolute-form target without a path gets a slash",
    arguments: [("", "/"), ("?q=1", "/?q=1")])
  func slash(target: String, expected: String) throws {
    let fixture = Fixture()
    fixture.cell.publish(try node("2001:db8::1", scheme: .http))
    let response = fixture.send(.init(target: "http://other.example" + target))
    #expect(response.text.contains("\r\nLocation: http://[2001:db8::1]:8200\(expected)\r\n"))
  }

  @Test(
    "The Connection field fits the HTTP version and what happens to the connection",
    arguments: [
      (HTTPVersion.http11, true, String?.none), (.http11, false, "close"),
      (.http10, true, "keep-alive"), (.http10, false, "close"),
    ])
  func connection(version: HTTPVersion, keepsAlive: Bool, expected: String?) throws {
    let fixture = Fixture()
    fixture.cell.publish(try node("a"))
    let text = fixture.send(.init(version: version, keepsAlive: keepsAlive)).text
    #expect(text.hasSuffix("\r\n\r\n"))
    if let expected {
      #expect(text.contains("\r\nConnection: \(expected)\r\n"))
    } else {
      #expect(!text.contains("Connection:"))
    }
  }

  @Test("Without an active node the response is 503 in Vault's format, for HEAD without the body")
  func noNode() throws {
    let fixture = Fixture()
    let response = fixture.send()
    let body = String(try #require(response.text.split(separator: "\r\n\r\n").last))
    #expect(response.outcome == .responded(status: 503))
    #expect(response.text.hasPrefix("HTTP/1.1 503 Service Unavailable\r\nDate: "))
    #expect(response.text.contains("\r\nRetry-After: 1\r\n"))
    #expect(response.text.contains("\r\nCache-Control: no-store\r\n"))
    #expect(response.text.contains("\r\nContent-Type: application/json\r\n"))
    #expect(response.text.contains("\r\nContent-Length: \(body.utf8.count)\r\n"))
    #expect(body.wholeMatch(of: /\{"errors":\["[^"]+"\]\}\n/) != nil)
    let head = fixture.send(.init(method: .head))
    #expect(head.text.contains("\r\nContent-Length: \(body.utf8.count)\r\n"))
    #expect(head.text.hasSuffix("\r\n\r\n"))
  }

  @Test("A request that may wait is held, and redirected when a node is published")
  func hold() throws {
    let fixture = Fixture()
    let held = fixture.send(.init(mayHold: true))
    #expect(held.outcome == .hold)
    #expect(held.text == "")
    fixture.cell.publish(try node("b"))
    #expect(fixture.send(.init(mayHold: true)).outcome.status == 307)
  }

  @Test("After each publication, the next response names the new node")
  func follows() throws {
    let fixture = Fixture()
    for host in ["a", "b", "a"] {
      fixture.cell.publish(try node(host))
      #expect(fixture.send().text.contains("Location: https://\(host):8200/"))
    }
    fixture.cell.publish(nil)
    #expect(fixture.send().outcome == .responded(status: 503))
  }

  @Test(
    "A request to the active node's own address is a loop, reported once for each node",
    arguments: [
      (UInt16(8200), "vault-a:8200", true), (8200, "VAULT-A:8200", true),
      (8200, "vault-a", false), (8200, "vault-b:8200", false), (443, "vault-a", true),
      (443, "vault-a:443", true), (443, "vault-a:44", false), (8200, "", false),
    ])
  func loop(port: UInt16, host: String, isLoop: Bool) throws {
    let reports = Counter()
    let fixture = Fixture { _ in reports.add() }
    fixture.cell.publish(try node("vault-a", port: port))
    for _ in 0..<3 {
      let status = fixture.send(.init(host: host)).outcome.status
      #expect(status == (isLoop ? 508 : 307))
    }
    #expect(reports.value == (isLoop ? 1 : 0))
  }

  @Test(
    "Errors of the frontend have Vault's format, and a 405 lists the methods that Vault knows",
    arguments: [400, 405, 431])
  func refuses(status: Int) {
    let fixture = Fixture()
    let context = ResponseContext(
      keepsAlive: false, date: HTTPDate("Sun, 06 Nov 1994 08:49:37 GMT"))
    let bytes = [UInt8](capacity: fixture.responder.responseBytesMax) { output in
      fixture.responder.refuse(status: status, message: "why", context: context, into: &output)
    }
    let text = String(decoding: bytes, as: UTF8.self)
    #expect(text.hasPrefix("HTTP/1.1 \(status) "))
    #expect(text.hasSuffix("\r\nConnection: close\r\n\r\n{\"errors\":[\"why\"]}\n"))
    #expect(text.contains("\r\nAllow: GET, ") == (status == 405))
  }

  @Test("The longest host name fits into a response")
  func longest() throws {
    let fixture = Fixture()
    fixture.cell.publish(try node(String(repeating: "a", count: 253), port: 65_535))
    #expect(fixture.send().outcome.status == 307)
  }
}

/// A counter for all threads.
final class Counter: Sendable {
  private let count = Mutex(0)
  func add() { count.withLock { $0 += 1 } }
  var value: Int { count.withLock { $0 } }
}
