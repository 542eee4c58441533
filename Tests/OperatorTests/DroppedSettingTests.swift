import Sys
import TestSupport
import Testing

@testable import Configuration
@testable import Operator

/// For each setting that a host can store: a whole command that leaves out only that one is refused.
@Suite struct DroppedSettingTests {
  private static let consul = "https://127.0.0.1:8501"
  private static let seedFlag = "--vault-seed=https://a:8200"
  private static let maker = Result { try CommandMaker() }
  private static let pair = Result { try Authority("root").issue("localhost") }

  private static let variables =
    ["CACERT", "CAPATH", "CLIENT_CERT", "CLIENT_KEY", "TLS_SERVER_NAME"].flatMap { name in
      ["CONSUL_", "VAULT_", "BAO_"].map { $0 + name }
    } + [
      "VAULT_CACERT_BYTES", "BAO_CACERT_BYTES", "VAULT_SKIP_VERIFY", "BAO_SKIP_VERIFY",
      "CONSUL_HTTP_ADDR", "CONSUL_HTTP_AUTH", "CONSUL_HTTP_SSL", "CONSUL_HTTP_SSL_VERIFY",
      "CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE", "CONSUL_NAMESPACE", "CONSUL_PARTITION",
    ]
  private static let exempt: [OptionKey] = [
    // The host keeps its pin by itself.
    .clusterId,
    // Each needs the other, so neither can be left out alone.
    .proxyProtocol, .proxyProtocolFrom,
  ]
  /// Where the first of `CommandMaker.values` is the default, or the command implies it.
  private static let values: [OptionKey: String] = [
    .tlsMin: "1.3", .certWatch: "off", .select: "check", .verifyTarget: "false",
  ]

  private func expectRefusal(
    of name: String, stored: [String], storedVariables: [String: String] = [:], next: [String]
  ) {
    let host = FakeHost()
    host.readable = Set(storedVariables.values)
    let balancer = ["--balancer", "haproxy"]
    #expect(
      host.setUp(words: balancer + stored, environment: storedVariables) == .success,
      "\(host.output)")
    #expect(host.setUp(words: balancer + next) == .configuration)
    let dropped = host.output.first?.split(separator: ". ").first?.split { " ,".contains($0) }
    #expect(dropped?.contains(name[...]) == true, "\(host.output)")
  }

  @Test(arguments: CommandMaker.keys.filter { !exempt.contains($0) })
  func aFlagIsNotDropped(key: OptionKey) throws {
    let maker = try Self.maker.get()
    let pair = try Self.pair.get()
    let certificate = ["-c", pair.certificate, "-k", pair.key]
    var others = [Self.consul, "-S"]
    switch key {
    case .consulHostPort:
      return expectRefusal(of: key.name, stored: others, next: [Self.seedFlag, "-S"])
    case .certPath: return expectRefusal(of: key.name, stored: others + certificate, next: others)
    case .https: others = [Self.consul]
    case .clientCa: others += certificate
    case .clientCrl: others += certificate + ["--client-ca", maker.values(of: .clientCa)[0]]
    default: break
    }
    let flag = "\(key)=\(Self.values[key] ?? maker.values(of: key)[0])"
    let isSource = [.vaultAddr, .vaultSeed].contains(key)
    expectRefusal(of: key.name, stored: (isSource ? ["-S"] : others) + [flag], next: others)
  }

  @Test(arguments: variables)
  func aVariableIsNotDropped(name: String) throws {
    let pair = try Self.pair.get()
    let authorities = try Self.maker.get().values(of: .vaultCacert)[0]
    let program = name.prefix { $0 != "_" }
    var words = [Self.consul, "-S"]
    var variables = [name: "other"]
    switch name.dropFirst(program.count + 1) {
    case "CACERT", "CAPATH": variables[name] = authorities
    case "CACERT_BYTES": variables[name] = try Scratch.read(authorities)
    // Each needs the other, so both are left out.
    case "CLIENT_CERT", "CLIENT_KEY":
      variables = ["\(program)_CLIENT_CERT": pair.certificate, "\(program)_CLIENT_KEY": pair.key]
    case "SKIP_VERIFY":
      variables[name] = "true"
      words = [Self.seedFlag]
    case "HTTP_SSL_VERIFY": variables[name] = "false"
    case "HTTP_SSL":
      variables[name] = "true"
      words = ["127.0.0.1:8501", "-S"]
    case "HTTP_AUTH": variables[name] = "user:password"
    case "HTTP_TOKEN_FILE": variables[name] = try Scratch.write("token", "token")
    case "HTTP_ADDR":
      return expectRefusal(
        of: name, stored: ["-S"], storedVariables: [name: Self.consul], next: [Self.seedFlag, "-S"])
    default: break
    }
    expectRefusal(of: name, stored: words, storedVariables: variables, next: words)
  }

  @Test func everyVariableIsTested() {
    #expect(Set(DaemonConfiguration.clientVariableNames) == Set(Self.variables))
  }

  @Test func thePauseIsNotDropped() {
    expectRefusal(of: "--pause", stored: [Self.seedFlag, "--pause", "a"], next: [Self.seedFlag])
  }
}
