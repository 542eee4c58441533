import Discovery
import Frontend
import Sys
import TLS
import Testing

@testable import Configuration

struct ValueTests {
  @Test(arguments: [
    ("30", 30_000), ("0.25", 250), ("1e1", 10_000), ("30s", 30_000), ("500ms", 500), ("0", 0),
    ("1m30s", 90_000), ("1.5H", 5_400_000), ("1m 30 s", 90_000), ("0s", 0), ("1ns", 1),
    ("24h", 86_400_000),
  ])
  func durations(text: String, milliseconds: Int) {
    #expect(Delay(argument: text)?.value == .milliseconds(milliseconds))
  }

  @Test(arguments: ["", "s", "-1", "-1s", "nan", "inf", "25h", "1m30", "1x", "1,5s", "1..5s"])
  func invalidDurations(text: String) { #expect(Delay(argument: text) == nil) }

  @Test(arguments: [
    ("4096", 4096), ("20k", 20_480), ("20kB", 20_000), ("1MiB", 1 << 20), ("1.5 m", 3 << 19),
    ("1G", 1 << 30), ("18446744073709551615", Int.max),
  ])
  func sizes(text: String, bytes: Int) { #expect(ByteSize<0, 0>(argument: text)?.value == bytes) }

  @Test(arguments: ["", "k", "-1", "1.5", "1t", "63", "65k", "99999999999999999999g"])
  func invalidSizes(text: String) { #expect(ByteSize<64, 65536>(argument: text) == nil) }

  @Test(arguments: ["1.3", "tls13", "TLSv1.3", "TLS1_3", "TLS 1.3"])
  func tlsVersions(text: String) { #expect(ProtocolVersion(argument: text)?.value == .tls13) }

  @Test(arguments: [
    ("--admin localhost:9090", "127.0.0.1:9090"), ("--admin [::1]:9090", "[::1]:9090"),
    ("--health-listen :8081", "[::]:8081"), ("--bind LocalHost", "127.0.0.1:8080"),
  ])
  func listenAddresses(line: String, address: String) throws {
    #expect(try configure("\(line) \(consul)").endpoints.last?.address.description == address)
  }

  @Test func valuesReachTheConfiguration() throws {
    let configuration = try configure(
      "--hold 1m30s --max-head 20k --log-format JSON --access-log --cert-watch=no \(consul)")
    #expect(configuration.hold == .exactly(.seconds(90)))
    #expect(configuration.limits.message.headBytesMax == 20_480)
    #expect(configuration.logFormat == .json)
    #expect(configuration.accessLog == .withPath)
    #expect(!configuration.watchesCredentials)
  }

  @Test func eachTimeoutReachesItsPhase() throws {
    let timeouts = try configure(
      "--proxy-protocol v1 --proxy-protocol-from 127.0.0.1 -S -c chain -k key --proxy-header-timeout 1 "
        + "--handshake-timeout 2 --head-timeout 3 --body-timeout 4 --write-timeout 5 "
        + "--keep-alive-timeout 6 --linger-timeout 7 \(consul)"
    ).limits.timeouts
    let found = [
      timeouts.proxyHeader, timeouts.handshake, timeouts.head, timeouts.body, timeouts.write,
      timeouts.keepAlive, timeouts.linger,
    ]
    #expect(found == (1...7).map { Timeout(seconds: $0) })
  }

  @Test(arguments: [
    ("", SelectionRules()), ("--target node", SelectionRules()),
    ("-I", SelectionRules(target: .ip)), ("--target ip", SelectionRules(target: .ip)),
    ("--target service", SelectionRules(target: .service)),
    ("--target wan", SelectionRules(target: .wan)), ("--target lan", SelectionRules(target: .lan)),
    ("--select auto", SelectionRules()), ("--select tag", SelectionRules(mode: .tag)),
    ("--select check", SelectionRules(mode: .check(id: nil))),
    ("-C up", SelectionRules(mode: .check(id: "up"))),
    ("--select auto -C up", SelectionRules(mode: .auto(id: "up"))),
    ("--active-tag leader", SelectionRules(activeTag: "leader")),
    ("--require-tag eu", SelectionRules(requiredTags: ["eu"])),
  ])
  func flagsChooseTheRulesForConsulsCatalog(line: String, rules: SelectionRules) throws {
    let source = try configure("\(line) \(consul)").discovery.source
    let settings: ConsulSettings? = if case .consul(let settings) = source { settings } else { nil }
    #expect(settings?.rules == rules)
  }

  @Test func onlyTheDefaultHoldOutlastsAnElection() throws {
    let standard = try configure(consul)
    #expect(standard.hold == .standard)
    #expect(standard.healthGrace == .seconds(60))
    #expect(try configure("--hold 10 \(consul)").hold == .exactly(.seconds(10)))
  }

  @Test func cipherListsTakeCommas() {
    #expect(OpenSSLList(argument: "X25519, P-256,")?.value == "X25519:P-256")
  }

  @Test func aCertificateWithoutAKeyIsItsOwnKeyFile() throws {
    let pairs = try configure("-S -c a.pem,b.pem \(consul)").tls?.credentials
    #expect(pairs?.map(\.key) == ["a.pem", "b.pem"])
  }
}
