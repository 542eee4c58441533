@testable import Discovery
import Redirect
import Sys
import Testing

@Suite("The operator's settings")
struct ConfigurationTests {
  @Test(
    "Valid addresses of Consul",
    arguments: [
      ("127.0.0.1:8500", false, "http://127.0.0.1:8500"),
      ("consul_1.dc-1:8500", false, "http://consul_1.dc-1:8500"),
      ("[::1]:8500", false, "http://[::1]:8500"),
      ("http://consul:1234", false, "http://consul:1234"),
      ("http://consul", false, "http://consul:80"),
      ("https://consul", false, "https://consul:443"),
      ("HTTPS://consul:8501", false, "https://consul:8501"),
      ("https://proxy/consul/", false, "https://proxy:443/consul"),
      ("consul:8501", true, "https://consul:8501"),
      ("http://consul:8501", true, "https://consul:8501"),
      ("unix:///run/consul.sock", false, "http://localhost:80"),
    ])
  func endpoints(text: String, forcesTLS: Bool, url: String) throws {
    let environment = Environment(["CONSUL_HTTP_SSL": forcesTLS ? "1" : "0"])
    let access = try ConsulAccess(address: text, environment: environment)
    var watch = ConsulWatch(
      try ConsulSettings(access: access, rules: SelectionRules()), userAgent: "1")
    let first = watch.request(now: .zero)
    let request = try #require(first)
    #expect(request.url == url + "/v1/health/service/vault?stale")
    #expect(request.unixSocket == (text.hasPrefix("unix") ? "/run/consul.sock" : nil))
  }

  @Test(
    "Invalid addresses of Consul",
    arguments: [
      "", " ", "consul:", "consul:0", "consul:65536", "consul:+1", "ftp://consul", "unix://run/x",
      "::1", "[::1", "[consul]:1", "a b:1", "http://", "http://user:pw@consul", "http://consul/?x",
      "consul:8500\r\nX: y", "true", "consul", "consul/x", "[::1]", "$CONSUL:8500",
      "{{consul}}:8500", "127.0.0.1;8500", "127.0.0.1:1;127.0.0.1:2", "TOKEN=x:1", "[fe80::x]:1",
    ])
  func badEndpoints(text: String) {
    #expect(throws: DiscoveryError.self) {
      try ConsulEndpoint(text, forcesTLS: false, option: "CONSUL_HOST_PORT")
    }
  }

  @Test(
    "An error quotes an address without what could be a password",
    arguments: [
      ("http://consul:8500/x", "http://consul:8500/x"), ("consul", "consul"),
      ("[::1]:8500", "[::1]:8500"), ("::1", "::1"), ("fd00::/99", "fd00::/99"),
      ("http://me:secret", "http://me:..."), ("me:secret", "me:..."),
      ("[::1]:secret", "[::1]:..."), ("http://me:secret?x", "http://me:..."),
      ("http://consul:8500/#secret", "http://consul:8500/#..."),
      ("http://me:secret@consul:8500", "...@consul:8500"), ("http://me:a?b@consul", "..."),
      ("MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg", "[redacted: may be a key]"),
    ])
  func quoting(text: String, shown: String) {
    #expect(quoted(text) == "'\(shown)'")
  }

  @Test("Consul's variables: an argument overrides them, and a token file overrides a token")
  func environment() throws {
    try withTemporaryFile(" secret\n") { path in
      let access = try ConsulAccess(
        address: nil,
        environment: Environment([
          "CONSUL_HTTP_ADDR": "consul-1,https://consul-2:8501", "CONSUL_HTTP_TOKEN": "other",
          "CONSUL_HTTP_TOKEN_FILE": path, "CONSUL_HTTP_SSL_VERIFY": "false",
          "CONSUL_HTTP_AUTH": "me:pass", "CONSUL_NAMESPACE": "team", "CONSUL_PARTITION": "",
        ]))
      #expect(access.description == "consul-1:8500,consul-2:8501")
      #expect(access.endpoints.map(\.usesTLS) == [false, true])
      #expect(access.token == .file(path: path))
      #expect(access.credentials == "me:pass")
      #expect(access.namespace == "team")
      #expect(access.partition == nil)
      #expect(!access.security.verifies)
      let fromArgument = try ConsulAccess(
        address: "here:1", environment: Environment(["CONSUL_HTTP_ADDR": "there:2"]))
      #expect(fromArgument.description == "here:1")
    }
  }

  @Test(
    "An error names the variable that is wrong",
    arguments: [
      (["CONSUL_HTTP_SSL": "yes"], "CONSUL_HTTP_SSL"),
      (["CONSUL_HTTP_ADDR": "gopher://x"], "CONSUL_HTTP_ADDR"),
      (["CONSUL_HTTP_TOKEN": "a\nb"], "CONSUL_HTTP_TOKEN"),
      (["CONSUL_HTTP_TOKEN_FILE": "/nowhere/token"], "CONSUL_HTTP_TOKEN_FILE"),
      (["CONSUL_CACERT": "/nowhere/ca.pem"], "CONSUL_CACERT"),
      (["CONSUL_CAPATH": "/nowhere"], "CONSUL_CAPATH"),
      (["CONSUL_CLIENT_CERT": "/etc/hostname"], "CONSUL_CLIENT_KEY"),
      (["CONSUL_CLIENT_KEY": "/etc/hostname"], "CONSUL_CLIENT_CERT"),
      (
        ["CONSUL_CLIENT_CERT": "/etc/hostname", "CONSUL_CLIENT_KEY": "/nowhere/key.pem"],
        "CONSUL_CLIENT_KEY"
      ),
      (["CONSUL_CACERT": "/etc/passwd"], "CONSUL_CACERT"),
    ])
  func mistakes(variables: [String: String], name: String) throws {
    let error = try #require(throws: DiscoveryError.self) {
      try ConsulAccess(address: nil, environment: Environment(variables))
    }
    #expect(error.message.hasPrefix("\(name): "))
  }

  @Test("Variables are trimmed, and a token file is decoded")
  func trimming() throws {
    let access = try ConsulAccess(
      address: nil,
      environment: Environment([
        "CONSUL_HTTP_ADDR": "a:1, b:2,\r", "CONSUL_HTTP_TOKEN": "secret==\r\n",
        "CONSUL_HTTP_SSL": "true ", "CONSUL_NAMESPACE": " team\n", "CONSUL_CACERT": "\r",
      ]))
    #expect(access.description == "a:1,b:2")
    #expect(access.endpoints[0].usesTLS)
    #expect(access.token == .text("secret=="))
    #expect(access.namespace == "team")
    #expect(access.warnings == [])
    try withTemporaryFile("\u{FEFF}secret\r\n") { path in
      let token = try ConsulAccess.readToken(path)
      #expect(token == "secret")
    }
  }

  /// The error, or else the warnings.
  private func message(_ variables: [String: String]) -> String {
    do {
      let environment = Environment(variables)
      return try
        (ConsulAccess(address: nil, environment: environment).warnings
        + OutboundSecurity.vault(environment: environment, authorityFile: nil).warnings).joined()
    } catch {
      return error.message
    }
  }

  @Test(
    "A message names the variable and the cause, and no secret",
    arguments: [
      ("CONSUL_HTTP_ADDR", "\"a:1\"", "quotes"), ("CONSUL_HTTP_SSL", "1 # TLS", "# comment"),
      ("CONSUL_HTTP_TOKEN", "'hunter2'", "quotes"), ("CONSUL_NAMESPACE", "a # b", "# comment"),
      ("CONSUL_HTTP_AUTH", "\"me:hunter2\"", "quotes"), ("BAO_CACERT", "'/ca.pem'", "quotes"),
      ("VAULT_SKIP_VERIFY", "\"true\"", "quotes"), ("CONSUL_HTTP_ADDR", "a:1/v1", "path /v1"),
      ("CONSUL_HTTP_ADDR", "http://a:1/ui/dc1/services", "path /ui"),
      ("CONSUL_HTTP_ADDR", "http://me:hunter2@a:1", "CONSUL_HTTP_AUTH"),
      ("VAULT_CACERT_BYTES", "hunter2", "no PEM"),
    ])
  func causes(name: String, value: String, cause: String) {
    let message = message([name: value])
    #expect(message.hasPrefix("\(name): "), "\(message)")
    #expect(message.contains(cause), "\(message)")
    #expect(!message.contains("hunter2"))
  }

  @Test(
    "The message names what a token file contains besides the token",
    arguments: [
      ("\"hunter2\"\n", "quotes"), ("{\n\"SecretID\": \"hunter2\"\n}", "JSON"),
      ("export CONSUL_HTTP_TOKEN=hunter2", "NAME=value"), ("a\nhunter2", "several lines"),
    ])
  func tokenFiles(text: String, cause: String) throws {
    try withTemporaryFile(text) { path in
      let message = message(["CONSUL_HTTP_TOKEN_FILE": path])
      #expect(message.contains(cause), "\(message)")
      #expect(!message.contains("hunter2"), "\(message)")
    }
  }

  @Test("An empty BAO_SKIP_VERIFY hides VAULT_SKIP_VERIFY")
  func emptySkipVerify() throws {
    let environment = Environment(["BAO_SKIP_VERIFY": "", "VAULT_SKIP_VERIFY": "1"])
    let security = try OutboundSecurity.vault(environment: environment, authorityFile: nil)
    #expect(security.verifies)
    #expect(security.warnings.count == 1)
  }

  @Test("A file that cannot be read gets another error than one with the wrong content")
  func files() throws {
    try withTemporaryFile("") { path in
      let empty = try #require(throws: DiscoveryError.self) { try ConsulAccess.readToken(path) }
      #expect(empty.unreadablePath == nil)
    }
    let missing = #expect(throws: DiscoveryError.self) { try readFile("/nowhere", option: "o") }
    #expect(missing?.options == ["o"])
    #expect(missing?.unreadablePath == "/nowhere")
    #expect(missing?.message.contains("No such file") == true)
    #expect(throws: DiscoveryError.self) { try readFile("/", option: "o") }
    #expect(throws: DiscoveryError.self) { try readFile("/dev/zero", option: "o") }
  }

  @Test(
    "Valid addresses of Vault",
    arguments: [
      ("https://vault-a:8200", "https://vault-a:8200"),
      ("https://vault-a", "https://vault-a:443"), ("http://127.0.0.1/", "http://127.0.0.1:80"),
      ("HTTPS://[2001:db8::1]:8200", "https://[2001:db8::1]:8200"),
    ])
  func vault(text: String, origin: String) throws {
    #expect(try VaultAddress(text).target.origin == origin)
  }

  @Test(
    "Invalid addresses of Vault",
    arguments: [
      "vault-a:8200", "https://", "https://a/v1", "https://u@a", "unix:///run/v", "https://a:0",
      "https://a b", "https://a?x",
    ])
  func badVault(text: String) {
    #expect(throws: DiscoveryError.self) { try VaultAddress(text) }
  }

  @Test("OpenBao's variables override Vault's, and options override both")
  func vaultEnvironment() throws {
    let security = try OutboundSecurity.vault(
      environment: Environment([
        "VAULT_SKIP_VERIFY": "false", "BAO_SKIP_VERIFY": "true",
        "VAULT_TLS_SERVER_NAME": "vault:8200",
      ]), authorityFile: nil)
    #expect(!security.verifies)
    #expect(security.serverName == "vault")
    let error = try #require(throws: DiscoveryError.self) {
      try OutboundSecurity.vault(
        environment: Environment(["VAULT_CACERT": "/etc/passwd"]), authorityFile: "/nowhere/ca.pem")
    }
    #expect(error.options == ["--vault-cacert"])
    #expect(error.message.contains("/nowhere/ca.pem"))
    let contradiction = try #require(throws: DiscoveryError.self) {
      try OutboundSecurity.vault(
        environment: Environment(["VAULT_SKIP_VERIFY": "1"]), authorityFile: "/nowhere/ca.pem")
    }
    #expect(contradiction.options == ["--vault-cacert"])
    #expect(contradiction.message.contains("VAULT_SKIP_VERIFY"))
  }

  @Test("A source without nodes, with a node twice, or without a service name is an error")
  func sources() throws {
    #expect(throws: DiscoveryError.self) {
      try NodeURLs([], probes: ProbeSettings(security: OutboundSecurity()))
    }
    let address = try VaultAddress("https://a")
    #expect(throws: DiscoveryError.self) {
      try NodeURLs([address, address], probes: ProbeSettings(security: OutboundSecurity()))
    }
    let access = try ConsulAccess(address: "a:1", environment: Environment([:]))
    #expect(throws: DiscoveryError.self) {
      try ConsulSettings(access: access, service: "", rules: SelectionRules())
    }
  }
}

extension DiscoveryError {
  fileprivate var unreadablePath: String? {
    if case .unreadable(_, let path, _) = self { path } else { nil }
  }
}
