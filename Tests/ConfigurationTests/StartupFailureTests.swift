import TestSupport
import Testing

@testable import Configuration

private let pair = "-c {chain} -k {key}"
private let node = "--vault-addr https://127.0.0.1:1"
private let secret = Files.secret

/// A start fails with one short line, which names the option, and shows no secret.
struct StartupFailureTests {
  /// Options beside `-S` and Consul's address, and the beginning of the message.
  private static let files: [(ExitCode, String, String)] = [
    (.noInput, "-c {missing} -k {key}", "--cert-path: {missing}: cannot be read: No such file"),
    (.noInput, "-c {chain} -k {missing}", "--key-path: {missing}: cannot be read"),
    (.noInput, "-c {directory} -k {key}", "--cert-path: {directory}: is a directory and not a"),
    (.noInput, "-c {chain} -k {directory}", "--key-path: {directory}: is a directory and not a"),
    (.noInput, "-c {fifo} -k {key}", "--cert-path: {fifo}: is a FIFO and not a regular file"),
    (.noInput, "-c {chain} -k {fifo}", "--key-path: {fifo}: is a FIFO"),
    (.noInput, "-c {chain} -k {device}", "--key-path: {device}: is a device"),
    (.noInput, "\(pair) --client-ca {fifo}", "--client-ca: {fifo}: is a FIFO"),
    (.noInput, "\(pair) --client-ca {missing}", "--client-ca: {missing}: cannot be read"),
    (.noInput, "\(pair) --client-ca {ca} --client-crl {fifo}", "--client-crl: {fifo}: is a FIFO"),
    (
      .noInput, "\(pair) --client-ca {ca} --client-crl {missing}", "--client-crl: {missing}: cannot"
    ),
    (.noInput, "\(pair) --ticket-key-file {fifo}", "--ticket-key-file: {fifo}: is a FIFO"),
    (.noInput, "\(pair) --ticket-key-file {missing}", "--ticket-key-file: {missing}: cannot be"),
    (.noInput, "--verify-target --vault-cacert {missing}", "--vault-cacert: {missing}: cannot be"),
    (.noInput, "@{directory}", "{directory}: is a directory"),
    (.noInput, "@{fifo}", "{fifo}: is a FIFO"),
    (.noInput, "@{device}", "{device}: is a device"),
    (.noInput, "@{large}", "{large}: is too large"),
    (.noInput, "@{missing}", "{missing}: cannot be read: No such file"),
    (.configuration, "-c {empty} -k {key}", "--cert-path: {empty}: is empty"),
    (.configuration, "-c {chain} -k {empty}", "--key-path: {empty}: is empty"),
    (.configuration, "-c {halfChain} -k {key}", "--cert-path: {halfChain}: is damaged"),
    (.configuration, "-c {chain} -k {halfKey}", "--key-path: {halfKey}: is damaged"),
    (.configuration, "-c {garbage} -k {key}", "--cert-path: {garbage}: is damaged"),
    (.configuration, "-c {chain} -k {garbage}", "--key-path: {garbage}: is damaged"),
    (.configuration, "-c {large} -k {key}", "--cert-path: {large}: is too large: the limit is 10"),
    (.configuration, "-c {chain} -k {secondKey}", "--key-path: {secondKey}: is not the key of"),
    (.configuration, "-c {chain} -k {rsaKey}", "--key-path: {rsaKey}: is not the key of"),
    (.configuration, "-c {chain} -k {encrypted}", "--key-path: {encrypted}: the key is encrypted"),
    (.configuration, "-c {chain} -k {chain}", "--cert-path, --key-path: {chain}: contains no PEM"),
    (.configuration, "-c {key} -k {key}", "--cert-path, --key-path: {key}: contains no PEM"),
    (.configuration, "-c {weak} -k {weakKey}", "--cert-path: {weak}: is too weak"),
    (.configuration, "\(pair) -c {second} -k {secondKey}", "--key-path: {secondKey}: has a key of"),
    (
      .configuration, "\(pair) --client-ca {secondKey}", "--client-ca: {secondKey}: contains no PEM"
    ),
    (.configuration, "\(pair) --client-ca {empty}", "--client-ca: {empty}: is empty"),
    (.configuration, "\(pair) --client-ca {longNames}", "--client-ca: {longNames}: cannot be used"),
    (
      .configuration, "\(pair) --client-ca {ca} --client-crl {ca}",
      "--client-ca, --client-crl: {ca}"
    ),
    (
      .configuration, "\(pair) --client-ca {ca} --client-crl {hugeCRL}",
      "--client-crl: {hugeCRL}: is too"
    ),
    (
      .configuration, "\(pair) --ticket-key-file {secondKey}",
      "--ticket-key-file: {secondKey}: line 1"
    ),
    (.configuration, "--verify-target --vault-cacert {key}", "--vault-cacert: {key}: contains no"),
    (
      .configuration, "--verify-target --vault-cacert {garbage}",
      "--vault-cacert: {garbage}: is dam"
    ),
  ]

  private static let values: [(ExitCode, String, String)] =
    [
      (.usage, "--tls-policy old", "--tls-policy: expected"),
      (.usage, "--tls-ciphers=", "--tls-ciphers: the value is empty"),
      (.usage, "--tls-ciphersuites=", "--tls-ciphersuites: the value is empty"),
      (.usage, "--tls-groups=", "--tls-groups: the value is empty"),
      (.usage, "--cert-watch sometimes", "--cert-watch: expected"),
      (.usage, "--passthrough-listen nonsense", "--passthrough-listen: expected"),
      (.usage, "--passthrough-listen unix:/a", "--passthrough-listen: expected"),
      (.usage, "--passthrough-proxy-protocol any", "--passthrough-proxy-protocol: expected"),
      (.usage, "--passthrough-idle-timeout 0", "--passthrough-idle-timeout: expected"),
      (.usage, "-P 8443 --passthrough-listen 127.0.0.1:8443", "--passthrough-listen: another"),
      (.configuration, "\(pair) --tls-ciphers NONSENSE", "--tls-ciphers: OpenSSL"),
      (.configuration, "\(pair) --tls-ciphersuites TLS_NONSENSE", "--tls-ciphersuites: OpenSSL"),
      (.configuration, "\(pair) --tls-groups X25519:nonsense", "--tls-groups: OpenSSL"),
    ]
    + weakCiphers.map {
      (.configuration, "\(pair) --tls-ciphers \($0)", "--tls-ciphers: `\($0)` allows ciphers below")
    }

  private static let weakCiphers = [
    "ECDHE-RSA-AES128-GCM-SHA256:@SECLEVEL=1", "DEFAULT:@SECLEVEL=0", "ALL:aNULL:@SECLEVEL=0",
    "ECDHE-RSA-AES128-GCM-SHA256:eNULL:@SECLEVEL=0",
  ]

  /// `--check-config` must say the same.
  private func expectFailure(
    _ line: String, _ environment: [String: String] = [:], code: ExitCode, message: String
  ) throws {
    let error = try #require(try startupFailure(line, environment))
    #expect(error.exitCode == code)
    #expect(error.description.hasPrefix(try Files.fill(message)), "\(error)")
    #expect(error.description.count < 300 && !error.description.contains(secret))
    let check = try checkConfig(line, environment)
    #expect(check.exitCode == .configuration)
    #expect(check.lines.filter { $0.hasPrefix("error: ") } == ["error: \(error)"])
  }

  @Test(arguments: files + values)
  func anUnusableFileOrValue(code: ExitCode, line: String, message: String) throws {
    try expectFailure("-S \(line) \(consul)", code: code, message: message)
  }

  @Test(arguments: [
    ("", "CONSUL_HOST_PORT"), ("ftp://127.0.0.1", "CONSUL_HOST_PORT"),
    ("--vault-addr 127.0.0.1:8200", "--vault-addr"),
    ("--vault-addr https://user:\(secret)@127.0.0.1:8200", "--vault-addr"),
    ("--vault-addr https://127.0.0.1:8200?token=\(secret)", "--vault-addr"),
    ("https://user:\(secret)@127.0.0.1:8500", "CONSUL_HOST_PORT"),
    ("http://127.0.0.1:8500/?token=\(secret)", "CONSUL_HOST_PORT"),
    ("http://127.0.0.1:8500/#\(secret)", "CONSUL_HOST_PORT"),
    ("http://user:a?\(secret)@127.0.0.1:8500/?b=@\(secret)", "CONSUL_HOST_PORT"),
    ("-S --vault-addr http://127.0.0.1:1", "--https"),
  ])
  func anUnusableAddress(line: String, flag: String) throws {
    try expectFailure(line, code: .usage, message: flag + ": ")
  }

  @Test(arguments: [consul, "--vault-addr http://127.0.0.1:1"])
  func aDowngradeNeedsItsFlag(source: String) throws {
    try expectFailure(
      "\(pair) \(source)", code: .configuration, message: "--cert-path: a TLS listener")
  }

  /// A comma in it splits the address, and each part looks like another one.
  @Test(
    arguments: ["CONSUL_HTTP_ADDR", "VAULT_REDIRECTOR_VAULT_ADDR"],
    [
      secret, "\(secret),x@127.0.0.1:1", "x\(secret)?,x@127.0.0.1:1",
      "80,\(secret) x,x@127.0.0.1:1", "80/\(secret)@127.0.0.1:1",
    ])
  func noPartOfAPasswordIsShown(variable: String, rest: String) throws {
    try expectFailure("", [variable: "http://admin:\(rest)"], code: .usage, message: "")
  }

  @Test(arguments: [
    (ExitCode.noInput, "CONSUL_HTTP_TOKEN_FILE", "{fifo}", "{fifo}: is a FIFO"),
    (.noInput, "VAULT_CACERT", "{missing}", "{missing}: cannot be read"),
    (.noInput, "VAULT_REDIRECTOR_CLIENT_CA", "{missing}", "--client-ca: {missing}"),
    (.configuration, "VAULT_REDIRECTOR_TLS_GROUPS", "NONE-SUCH", "--tls-groups: "),
    (.usage, "VAULT_TLS_SERVER_NAME", "vault:8200", "has a port"),
    (.usage, "BAO_TLS_SERVER_NAME", "vault:8200", "has a port"),
  ])
  func anErrorNamesItsVariable(code: ExitCode, name: String, value: String, rest: String) throws {
    try expectFailure(
      "-S --verify-target \(pair) \(consul)", [name: value], code: code, message: "\(name): \(rest)"
    )
  }

  @Test(
    arguments: ["CLIENT_CA", "ALLOW_TARGET", "PORT", "HTTPS", "PROXY_PROTOCOL_FROM"], ["", ","])
  func anEmptyVariableIsAUsageErrorEvenInACheck(suffix: String, value: String) throws {
    let name = "VAULT_REDIRECTOR_" + suffix
    let error = try #require(try startupFailure("--check-config \(consul)", [name: value]))
    #expect(error.exitCode == .usage)
    #expect(error.description.hasPrefix("\(name): ") && error.description.contains("empty"))
  }

  @Test(arguments: ["-hold", "-shutdown-timeout", "-xh"])
  func aMissingDashIsNoRequestForHelp(word: String) throws {
    #expect(try startupFailure("\(word) 5 \(consul)")?.exitCode == .usage)
  }

  @Test func vaultsFilesAreReadOnlyForProbesOverTLS() throws {
    let missing = [
      "VAULT_CACERT": "/missing", "VAULT_CAPATH": "/missing", "BAO_CACERT": "/missing",
    ]
    #expect(try startupFailure(consul, missing) == nil)
    #expect(try startupFailure("--vault-addr http://127.0.0.1:1", missing) == nil)
    #expect(try startupFailure(node, missing)?.exitCode == .noInput)
  }

  @Test func aCAContradictsSkippedVerification() throws {
    try expectFailure(
      "\(node) --vault-cacert {ca}", ["VAULT_SKIP_VERIFY": "1"], code: .usage,
      message: "--vault-cacert: has no effect with VAULT_SKIP_VERIFY: unset one of them")
    // The Vault CLI accepts these two.
    let check = try checkConfig(node, ["VAULT_CACERT": "{ca}", "VAULT_SKIP_VERIFY": "1"])
    #expect(check.lines.first == "warning: VAULT_CACERT: has no effect with VAULT_SKIP_VERIFY")
  }

  @Test func anUnreadableFileIsReportedWithTheLineThatNamesIt() throws {
    let path = try Scratch.write("-S\n-k /missing/a\n--cert-path /missing/b", "options")
    let error = try startupFailure("@\(path) \(consul)")
    #expect(
      error?.description.hasPrefix("\(path):2: --key-path: /missing/a: cannot be read") == true)
  }
}
