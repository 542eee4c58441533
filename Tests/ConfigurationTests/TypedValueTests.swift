import Discovery
import Testing

@testable import Configuration

@Suite("Values as people and their tools write them")
struct TypedValueTests {
  @Test(arguments: [
    ("--bind 127.0.0.1␣::1", "--bind 127.0.0.1,::1"),
    ("--vault-addr https://a\nhttps://b\n", "--vault-addr https://a,https://b"),
    ("--allow-target a,␣b\t10.0.0.0/8", "--allow-target a,b,10.0.0.0/8"),
    (
      "--proxy-protocol-from 10.0.0.0/8␣10.1.0.0/16", "--proxy-protocol-from 10.0.0.0/8,10.1.0.0/16"
    ),
  ])
  func whiteSpaceSeparatesAddresses(written: String, clean: String) {
    #expect(merge(written).errors.isEmpty)
    #expect(merge(written).all == merge(clean).all)
  }

  @Test func whiteSpaceSeparatesConsulAgents() throws {
    guard case .consul(let settings) = try configure("a:1␣b:2").discovery.source else {
      throw CommandError.usage("", "not Consul")
    }
    #expect(settings.access.description == "a:1,b:2")
  }

  @Test func aNumberMayHaveAnExponent() {
    #expect(ByteSize<0, 0>(argument: "1.048576e+06")?.value == 1 << 20)
    #expect(Count<0, 0>(argument: "1e+06")?.value == 1_000_000)
    #expect(Count<0, 0>(argument: "1.5e+00") == nil)
    #expect(Count<0, 0>(argument: "1e+99") == nil)
  }

  @Test(arguments: [
    ("--hold␣30", "one argument"),
    ("–hold 30", "typographic dash"), ("—hold=30", "typographic dash"),
    ("--cert‑path a", "typographic dash"), ("–S", "typographic dash"),
    ("--bind 127.0.0.1:8080", "--port"), ("--bind [::1]:80", "--port"),
    ("--proxy-protocol-from 10.0.0.0/8;10.1.0.0/16", "10.0.0.0/8;10.1.0.0/16"),
  ])
  func theErrorNamesTheMistake(line: String, cause: String) throws {
    let errors = merge("\(line) \(consul)").errors.map(\.message)
    try #require(errors.count == 1, "\(errors)")
    #expect(errors[0].contains(cause), "\(errors)")
  }

  @Test(arguments: [("a.pem", false), ("b.pem", true)])
  func anOverriddenVariableIsAWarning(value: String, warns: Bool) {
    let warnings = merge("--cert-path a.pem", ["VAULT_REDIRECTOR_CERT_PATH": value]).warnings
    #expect(warnings.count == (warns ? 1 : 0))
    #expect(warnings.allSatisfy { $0.hasPrefix("VAULT_REDIRECTOR_CERT_PATH: ") })
  }
}
