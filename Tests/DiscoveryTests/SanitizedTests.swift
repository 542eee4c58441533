@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("Secrets are masked, and external text is harmless")
struct SanitizedTests {
  private static let token = "3f2b8c1a-77d0-4e6f-9b15-c0ffee00beef"

  private func masked(_ text: String, _ secrets: [String] = [token]) -> String {
    sanitized(text, hiding: secrets)
  }

  @Test("A complete token is hidden each time, in any letter case")
  func whole() {
    #expect(masked("token \(Self.token) is not known") == "token [token] is not known")
    #expect(masked(Self.token.uppercased() + ", " + Self.token) == "[token], [token]")
    #expect(masked("nothing", []) == "nothing")
  }

  @Test("Clipping leaves no part of a token")
  func clipped() {
    let bytes = Array(Self.token)
    // The query string is dropped, which brings the end of the input into view.
    for padding in 4050..<4100 {
      #expect(
        !masked("/?" + String(repeating: "x", count: padding) + " " + Self.token).contains("3"))
    }
    for padding in 0..<600 {
      let text = masked(String(repeating: "x", count: padding) + Self.token)
      for start in 0..<(bytes.count - 5) {
        #expect(!text.contains(String(bytes[start..<start + 5])))
      }
    }
  }

  @Test("Clipping leaves no part of a command")
  func clippedCommand() {
    let command = "`install /opt/key.pem /etc/vault-redirector/opt-key.pem`"
    for padding in 150..<300 {
      let text = sanitized(String(repeating: "x", count: padding) + command + " and more")
      #expect(text.contains(command) == (padding + command.count <= 256))
      #expect(text.contains(command) || !text.contains("`"))
    }
  }

  @Test("Words that share a part with a secret stay, and the longest secret wins")
  func wholeOnly() {
    #expect(masked("service vault", ["vault-token"]) == "service vault")
    #expect(masked("old-and-new", ["old", "old-and-new"]) == "[token]")
  }

  @Test(
    "Letters stay; control, combining and bidirectional characters and queries do not",
    arguments: [
      ("vault-münchen-1", "vault-münchen-1"), ("東京-1", "東京-1"), ("a\u{202E}b\u{9B}c", "a?b?c"),
      ("a\u{301}\u{1B}[0m\nb", "a? [0m b"), ("a?b", "a?b"),
      ("GET /v1/x?s failed", "GET /v1/x failed"),
      ("host?token=s", "host"),
      ("x" + String(repeating: "ü", count: 200), "x" + String(repeating: "ü", count: 127)),
    ])
  func display(text: String, expected: String) {
    #expect(sanitized(text) == expected)
  }

  @Test("JSON keeps letters in names only, and tolerates invalid UTF-8")
  func json() throws {
    let long = String(repeating: "x", count: JSONLimits.nameBytesMax)
    let text = #"["ü\u00fc\\u00fc\"","😀\u0301-1","ü\#(long)","a"#
    let decoded: [String] = try decodeJSON(Array(text.utf8) + [0xC3, 0x22, 0x5D])
    #expect(decoded == [#"üü\u00fc""#, "??-1", "?" + long, "a?"])
  }

  @Test("Short secrets are hidden only as a whole, and empty ones are ignored")
  func short() {
    #expect(masked("root is root", ["root"]) == "[token] is [token]")
    #expect(masked("abc", [""]) == "abc")
  }

  @Test("Passwords, their encoded form, old tokens and URL-encoded tokens are hidden")
  func consul() throws {
    var secrets = ConsulSecrets(credentials: "user:pass word")
    secrets.add("old+token")
    secrets.add("new token")
    for text in ["pass word", "dXNlcjpwYXNzIHdvcmQ=", "old+token", "old%2Btoken", "new token"] {
      #expect(masked("is \(text).", secrets.texts) == "is [token].")
    }
  }

  @Test("However often the token changes, the password and the newest tokens stay hidden")
  func changes() {
    var secrets = ConsulSecrets(credentials: "user:pass word")
    for number in 100..<200 {
      secrets.add("back-again")
      secrets.add("token-\(number)")
      for text in ["pass word", "dXNlcjpwYXNzIHdvcmQ=", "back-again", "token-\(number)"] {
        #expect(masked("is \(text).", secrets.texts) == "is [token].")
      }
    }
  }

  @Test("A token in Consul's response or in libcurl's message is hidden, even if it is cut off")
  func refusal() throws {
    let fixture = try MachineFixture.consul(environment: ["CONSUL_HTTP_TOKEN": Self.token])
    for padding in stride(from: 200, to: 300, by: 3) {
      var response = OutboundResponse(status: 403)
      response.body = Array((String(repeating: "y", count: padding) + Self.token).utf8)
      try fixture.consul(response)
      try fixture.consulFails("cannot use \(Self.token)")
      for line in fixture.logged.lines + [fixture.status.lastError ?? ""] {
        #expect(!line.contains("3f2b8"))
      }
    }
  }
}
