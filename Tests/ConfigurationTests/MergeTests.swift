import Testing

@testable import Configuration

struct MergeTests {
  @Test(arguments: [
    // 0.2.0's syntax.
    ("-SP0", "--https --port=0"), ("-SP=0", "--https --port=0"), ("-vv", "--verbose --verbose"),
    ("--poll 7", "--poll-interval=7"), ("--checki=a=b", "--checkid=a=b"),
    ("-cchain.pem", "--cert-path=chain.pem"),
    ("-C -", "--checkid=-"), ("--require-tag ,", "--require-tag=,"),
    // Booleans.
    ("--https true", "--https"), ("--https=ON", "--https"), ("--https=false", ""),
    ("-S --https no", ""), ("-S a:1", "--https -- a:1"), ("--access-log", "--access-log=on"),
    ("--access-log true", "--access-log=true"), ("--access-log a:1", "--access-log=on -- a:1"),
    ("--access-log -S", "--access-log=on --https"), ("--verbose=2", "--verbose --verbose"),
    // The last value wins.
    ("--hold 1 --hold 2", "--hold=2"), ("--require-tag=dc=", "--require-tag=dc="),
    ("--tls-ciphers @a", "--tls-ciphers=@a"), ("-- @a:1", "-- @a:1"),
  ])
  func spellings(line: String, canonical: String) {
    let settings = merge(line)
    #expect(settings.errors == [])
    #expect(settings.arguments == words(canonical))
  }

  private static let samples = [
    "address": "::1", "address:port": ":1", "cidr": "::1", "duration": "3s", "size": "1k",
    "number": "2",
  ]

  private static let names = FlagSpec.all.values.filter { $0.variable != nil }.map(\.name).sorted()

  private static func sample(for name: String) -> String {
    guard let type = FlagSpec.all[name]?.valueType else { return "TRUE" }
    return type.allValueStrings.first?.uppercased() ?? samples[type.valueName, default: "a"]
  }

  @Test(arguments: names)
  func everyFlagIsTheSameFromEveryOrigin(name: String) throws {
    let flag = try #require(FlagSpec.all[name])
    let variable = try #require(flag.variable)
    let text = Self.sample(for: name)
    let expected = merge("\(name)=\(text)").arguments
    #expect(expected.count == 1)
    #expect(merge("", [variable: " \(text)\r\n"]).arguments == expected)
    #expect(merge("@f", files: ["f": "\t\(name)='\(text)' # why\r\n"]).arguments == expected)
    // The command line wins, and the variable is not even read.
    let overridden = merge("\(name)=\(text)", [variable: ""])
    #expect(overridden.arguments == expected)
    #expect(overridden.environmentError == nil)
  }

  @Test(arguments: [
    "--bind", "--proxy-protocol-from", "--vault-addr", "--allow-target", "--cert-path",
    "--key-path",
  ])
  func lists(flag: String) throws {
    let expected = ["\(flag)=::1", "\(flag)=::2"]
    for line in ["\(flag) ::1,::2", "\(flag) ::1,␣::2,", "\(flag) ::1 \(flag) ::2"] {
      #expect(merge(line).arguments == expected)
    }
    let variable = try #require(FlagSpec.all[flag]?.variable)
    #expect(merge("", [variable: "::1, ::2,\n"]).arguments == expected)
  }

  @Test func aCommaInAnExistingFileNameIsLiteral() {
    #expect(merge("-c a,b", files: ["a,b": ""]).arguments == ["--cert-path=a,b"])
  }

  @Test func aCommaInATagIsLiteralExceptInTheVariable() {
    #expect(merge("--require-tag a,b").arguments == ["--require-tag=a,b"])
    #expect(merge("", ["VAULT_REDIRECTOR_REQUIRE_TAG": "a,b"]).arguments.count == 2)
  }

  @Test func settingsKnowTheirOrigin() {
    let settings = merge("@f -I", ["VAULT_REDIRECTOR_PORT": "1"], files: ["f": "# TLS\n-S"])
    #expect(
      settings.all.map(\.origin) == [
        .variable("VAULT_REDIRECTOR_PORT"), .file("f", line: 2), .commandLine,
      ])
  }

  @Test func falseOverridesAVariable() {
    #expect(merge("--https=false", ["VAULT_REDIRECTOR_HTTPS": "1"]).arguments == [])
  }

  @Test func credentialsBecomePaths() {
    let settings = merge("--client-ca cred:ca", ["CREDENTIALS_DIRECTORY": "/run/c"])
    #expect(settings.arguments == ["--client-ca=/run/c/ca"])
  }

  @Test(arguments: ["", "METRICS_", "SERVICE_A_"])
  func kubernetesServiceLinksAreIgnored(infix: String) {
    let links = [
      "SERVICE_HOST": "10.0.0.1", "SERVICE_PORT": "443", "SERVICE_PORT_HTTPS": "443",
      "PORT": "tcp://10.0.0.1:443", "PORT_443_TCP": "tcp://10.0.0.1:443",
      "PORT_443_TCP_PROTO": "tcp", "PORT_443_TCP_PORT": "443", "PORT_53_UDP_ADDR": "10.0.0.1",
    ].map { ("VAULT_REDIRECTOR_\(infix)\($0)", $1) }
    let settings = merge("", Dictionary(uniqueKeysWithValues: links))
    #expect(settings.all == [])
    #expect(settings.errors == [])
    #expect(settings.environmentError == nil)
  }
}
