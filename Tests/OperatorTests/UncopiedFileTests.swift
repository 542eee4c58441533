import Configuration
import Sys
import TestSupport
import Testing

@testable import Operator

/// Set-up never copies a CRL, ticket keys or a client pair, whatever their mode is.
@Suite struct UncopiedFileTests {
  let host = FakeHost()
  let authority: Authority
  let pair: Authority.Pair

  init() throws {
    authority = try Authority("uncopied")
    pair = try authority.issue("localhost")
  }

  private var copies: [String] { host.files(in: host.layout.directory).map(fileName).sorted() }

  private func flags(for flag: String) throws -> (line: String, path: String) {
    let ticketKeys = try (0..<3).map { _ in try Subprocess.run("openssl", "rand", "-base64", "48") }
    let path =
      try flag == "--client-crl"
      ? authority.revocationList() : Scratch.write(ticketKeys.joined(), "ticket-keys")
    let served = "-c \(pair.certificate) -k \(pair.key) --client-ca \(authority.pair.certificate)"
    return ("\(simplest) \(served) \(flag) \(path)", path)
  }

  @Test(arguments: [
    ("VAULT_CLIENT_CERT", "VAULT_CLIENT_KEY", simplest),
    ("BAO_CLIENT_CERT", "BAO_CLIENT_KEY", simplest),
    ("CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY", "--balancer haproxy https://127.0.0.1:8501"),
  ])
  func aClientPairStaysInPlace(certificate: String, key: String, flags: String) {
    let environment = [certificate: pair.certificate, key: pair.key]
    #expect(host.setUp(flags, environment: environment) == .success)
    #expect(host.variables[certificate] == pair.certificate && host.variables[key] == pair.key)
    #expect(copies == ["setup.sha256"])
  }

  @Test(arguments: [("--client-crl", "CLIENT_CRL"), ("--ticket-key-file", "TICKET_KEY_FILE")])
  func aCRLAndTicketKeysStayInPlace(flag: String, variable: String) throws {
    let (line, path) = try flags(for: flag)
    #expect(host.setUp(line) == .success, "\(host.output)")
    #expect(host[variable] == path)
    #expect(copies == ["chain.pem", "client-ca.pem", "key.pem", "setup.sha256"])
  }

  @Test(arguments: ["--client-crl", "--ticket-key-file"], ["", " --dry-run"])
  func aHiddenPathIsRefusedBeforeAnyChange(flag: String, mode: String) throws {
    host.hiddenDirectories = [Scratch.directory]
    #expect(host.setUp(try flags(for: flag).line + mode) == .configuration)
    let remedy = flag == "--client-crl" ? host.layout.directory : "/run"
    #expect(
      host.output.first
        == "\(flag): the service cannot see \(Scratch.directory); keep the file, and renew it, in "
        + remedy)
    #expect(host.steps == 0)
  }

  @Test(arguments: [true, false]) func aRefusalNamesTheEnvironment(isHidden: Bool) {
    if isHidden { host.hiddenDirectories = [Scratch.directory] }
    host.openErrors = [pair.key: 13]
    let environment = ["VAULT_CLIENT_CERT": pair.certificate, "VAULT_CLIENT_KEY": pair.key]
    #expect(
      host.setUp(simplest, environment: environment) == (isHidden ? .configuration : .noInput))
    let beginning =
      "VAULT_CLIENT_\(isHidden ? "CERT" : "KEY") comes from your environment; if the redirector "
      + "needs no client certificate, unset it"
    #expect(host.output.contains { $0.hasPrefix(beginning) }, "\(host.output)")
    #expect(host.files.isEmpty)
  }

  @Test func aRefusalNamesAnArgumentOrTheStoredSettings() {
    let variables = "VAULT_CLIENT_CERT=\(pair.certificate) VAULT_CLIENT_KEY=\(pair.key)"
    host.setUp(simplest)
    host.openErrors = [pair.key: 13]
    #expect(host.setUp("--update \(variables)") == .noInput)
    #expect(host.hasPrinted("VAULT_CLIENT_KEY comes from this command's arguments;"))

    host.openErrors = [:]
    #expect(host.setUp("--update \(variables)") == .success)
    host.openErrors = [pair.key: 13]
    #expect(host.setUp("--update --hold 50") == .noInput)
    #expect(host.hasPrinted("VAULT_CLIENT_KEY comes from this host's stored settings;"))
    let remedy = host.output.joined().split(separator: "`")[1]
    #expect(host.setUp("--update --hold 50 \(remedy)") == .success)
    #expect(host.variables["VAULT_CLIENT_KEY"] == nil)
  }

  @Test func settingsThatNameEarlierCopiesKeepWorking() throws {
    let names = [
      "VAULT_CLIENT_CERT": "vault-client.pem", "VAULT_CLIENT_KEY": "vault-client-key.pem",
    ]
    let environment = names.mapValues { "\(host.layout.directory)/\($0)" }
    for (name, path) in environment {
      host[file: path] = try Scratch.read(name.hasSuffix("KEY") ? pair.key : pair.certificate)
    }
    #expect(host.setUp(simplest, environment: environment) == .success)
    #expect(host.variables["VAULT_CLIENT_KEY"] == environment["VAULT_CLIENT_KEY"])
  }
}
