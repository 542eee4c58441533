import TestSupport
import Testing

@testable import Configuration

private let tls = "-S -c {chain} -k {key} \(consul)"
private let suites =
  "TLS 1.3 cipher suites: TLS_AES_128_GCM_SHA256, TLS_AES_256_GCM_SHA384, "
  + "TLS_CHACHA20_POLY1305_SHA256"

struct ConfigurationCheckTests {
  @Test func bothTypesOfKeyAndThePolicyAreShown() throws {
    let (exitCode, lines) = try checkConfig("\(tls) -c {rsaChain} -k {rsaKey}")
    let beginnings = [
      "versions: TLS 1.2, TLS 1.3", suites,
      "TLS 1.2 ciphers: ECDHE-ECDSA-AES128-GCM-SHA256, ECDHE-RSA-AES128-GCM-SHA256, "
        + "ECDHE-ECDSA-AES256-GCM-SHA384, ECDHE-RSA-AES256-GCM-SHA384, "
        + "ECDHE-ECDSA-CHACHA20-POLY1305, ECDHE-RSA-CHACHA20-POLY1305",
      "groups: X25519", "a modern client gets: X25519",
      "certificate: ECDSA P-256, CN=localhost,O=Example, serial ",
      "certificate: RSA 2048, CN=localhost,O=Example, serial ",
      "client certificates: not asked for", "discovery: Consul at \(consul)",
    ]
    #expect(exitCode == .success)
    try #require(lines.count >= beginnings.count)
    for (line, beginning) in zip(lines, beginnings) { #expect(line.hasPrefix(beginning)) }
    // From OpenSSL 3.5 on, the post-quantum group comes before these.
    #expect(lines[3].hasSuffix(" X25519, prime256v1, secp384r1"))
  }

  @Test(arguments: ["--tls-policy modern", "--tls-min 1.3"])
  func onlyTLS13(flag: String) throws {
    let lines = try checkConfig("\(tls) \(flag)").lines
    #expect(lines.prefix(2) == ["versions: TLS 1.3", suites])
    #expect(!lines.contains { $0.contains("TLS 1.2") })
  }

  @Test(arguments: [
    (
      "\(tls) --tls-ciphers ECDHE-ECDSA-CHACHA20-POLY1305",
      "TLS 1.2 ciphers: ECDHE-ECDSA-CHACHA20-POLY1305"
    ),
    (
      "\(tls) --tls-ciphersuites TLS_AES_256_GCM_SHA384",
      "TLS 1.3 cipher suites: TLS_AES_256_GCM_SHA384"
    ),
    ("\(tls) --tls-groups P-384", "groups: P-384"),
    (consul, "TLS: none, the port speaks plain HTTP"),
    (
      "\(consul) --passthrough-listen 127.0.0.1:7 --passthrough-idle-timeout 90s",
      "passthrough: 127.0.0.1:7, PROXY header to Vault: v2, idle timeout 90s"
    ),
  ])
  func settingsAreShown(line: String, shown: String) throws {
    #expect(try checkConfig(line).lines.contains(shown))
  }

  @Test(arguments: [
    (
      "\(tls) --tls-ciphers ECDHE-ECDSA-AES128-GCM-SHA256:AES128-GCM-SHA256",
      "--tls-ciphers: allows weak ciphers (CBC, or no ECDHE): AES128-GCM-SHA256"
    ),
    ("-S -c {second} -k {secondKey} \(consul)", "{second}: the issuer of `CN=second,O=Example` is"),
    ("\(tls) --ticket-key-state {garbage}", "--ticket-key-state: {garbage}: "),
    ("\(tls) --ticket-key-state {directory}", "--ticket-key-state: {directory}: "),
    ("\(tls) --ticket-key-state {missing}/state", "--ticket-key-state: {missing}/state: "),
    ("--admin unix:{missing}/admin \(consul)", "--admin: cannot listen on "),
    ("--vault-addr https://a --vault-cacert {expiredCA}", "--vault-cacert: {expiredCA}: `CN=Old,"),
    (
      "--passthrough-listen :0 --passthrough-proxy-protocol off \(consul)",
      "--passthrough-proxy-protocol: is off"
    ),
    ("--passthrough-proxy-protocol v2 \(consul)", "--passthrough-proxy-protocol: has no effect"),
    ("--passthrough-idle-timeout 5 \(consul)", "--passthrough-idle-timeout: has no effect"),
  ])
  func aWarningNamesItsCauseAndFailsNothing(line: String, warning: String) throws {
    let (exitCode, lines) = try checkConfig(line)
    #expect(exitCode == .success)
    #expect(lines.count { $0.hasPrefix("warning: ") } == 1)
    #expect(lines[0].hasPrefix(try Files.fill("warning: " + warning)), "\(lines[0])")
  }

  @Test(arguments: [
    (
      "-S -c {chain} -k {missing} --vault-cacert {missing} --vault-addr https://a",
      ["--vault-cacert:", "--key-path:"]
    ),
    ("--bind 192.0.2.1 \(consul)", ["--bind,"]),
    ("--admin unix:{empty} \(consul)", ["--admin:"]),
    ("--workers x --hold x --log-format x \(consul)", ["--workers:", "--hold:", "--log-format:"]),
    (
      "-S -c /no/a -k /no/b --client-ca /no/c --client-crl /no/d --ticket-key-file /no/e \(consul)",
      ["--key-path:", "--cert-path:", "--client-ca:", "--client-crl:", "--ticket-key-file:"]
    ),
  ])
  func eachErrorHasALine(line: String, flags: [String]) throws {
    let (exitCode, lines) = try checkConfig(line)
    #expect(exitCode == .configuration)
    #expect(lines.map { String($0.split(separator: " ")[1]) } == flags)
  }

  @Test(arguments: ["UTF-8", "UTF-16", "UTF-16LE", "UTF-16BE"], ["\n", "\r\n", "\r"])
  func encodingsAndLineEndsOfAnOptionsFileChangeNothing(encoding: String, end: String) throws {
    let lines = ["--service openbao", "# a comment", "-S", consul, ""]
    // For UTF-16, iconv adds the mark.
    let mark = encoding == "UTF-16" ? "" : "\u{FEFF}"
    let source = try Scratch.write(mark + lines.joined(separator: end), "options")
    let path = Scratch.file("encoded")
    try Subprocess.run("iconv", "-f", "UTF-8", "-t", encoding, "-o", path, source)
    #expect(try checkConfig("@\(path)") == checkConfig("--service openbao -S \(consul)"))
  }

  @Test func anOptionsFileInUTF16WithoutAMarkIsRefusedByThatName() throws {
    let source = try Scratch.write("-S\n", "options")
    let path = Scratch.file("encoded")
    try Subprocess.run("iconv", "-f", "UTF-8", "-t", "UTF-16LE", "-o", path, source)
    let error = #expect(throws: CommandError.self) { try OptionsFile.read(path) }
    #expect(error?.message.contains("UTF-16 without a byte order mark") == true)
  }

  @Test func everyKeyIsAFlag() {
    let flags = Set(FlagSpec.all.values.map(\.key))
    #expect(Set(OptionKey.allCases).subtracting(flags) == [.consulHostPort])
  }

  @Test func aClientCertificateWithoutItsLeafIsOnlyAWarning() throws {
    let variables = ["VAULT_CLIENT_CERT": "{intermediate}", "VAULT_CLIENT_KEY": "{key}"]
    let (exitCode, lines) = try checkConfig("--vault-addr https://a", variables)
    #expect(exitCode == .success)
    #expect(lines.contains { $0.hasPrefix("warning: ") && $0.contains("has no leaf") }, "\(lines)")
  }
}
