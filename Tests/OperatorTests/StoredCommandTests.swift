import Sys
import TestSupport
import Testing

@testable import Operator

/// `Fixtures` has an environment file as the package of 3.1.0 wrote it. For that command, 3.0.0 wrote
/// the same bytes.
@Suite struct StoredCommandTests {
  let host = FakeHost()
  let sources = Scratch.file("sources")

  /// With the copies that the file names, and in this host's directory.
  private func installFile() throws {
    let authority = try Authority("root")
    let pairs = try [Authority.p256, ["rsa:2048"]].map { try authority.issue("localhost", key: $0) }
    for (slot, pair) in zip(host.layout.slots, pairs) {
      host[file: slot.chain] = try Scratch.read(pair.certificate)
      host[file: slot.key] = try Scratch.read(pair.key)
    }
    host[file: "\(host.layout.directory)/ca.pem"] = try Scratch.read(authority.pair.certificate)
    host[file: "\(host.layout.directory)/consul-token"] = "token\n"
    let text = try Scratch.read("\(parentDirectory(of: #filePath))/Fixtures/environment-3.1.0")
    host[file: host.layout.environmentFile] =
      text
      .replacing(Layout().directory, with: host.layout.directory)
      .replacing("/root/redirector", with: sources)
  }

  @Test func anUpdateKeepsAllThatAnEarlierReleaseHasStored() throws {
    try installFile()
    let text = host[file: host.layout.environmentFile]
    let settings = host.variables
    #expect(host.setUp("--update") == .success && host[file: host.layout.environmentFile] == text)
    #expect(host.configuredAddresses(of: SystemdUnit.socket) == ["[::]:8443"])
    #expect(host.configuredAddresses(of: SystemdUnit.passthroughSocket) == ["[::]:8082"])

    #expect(host.setUp("--update --hold 50") == .success && !host.hasPrinted("replaces"))
    #expect(host.variables == settings.merging(["VAULT_REDIRECTOR_HOLD": "50"]) { $1 })
    #expect(host["REQUIRE_TAG"] == #"it's,a\b $c"#)
    #expect(host.variables["CONSUL_HTTP_AUTH"] == "user:a $b")
  }

  @Test func theCommandOfAnEarlierReleaseIsNotRefused() throws {
    try installFile()
    let text = host[file: host.layout.environmentFile]
    let copies = host.layout.directory
    let names = [
      "chain.pem": "chain.pem", "key.pem": "key.pem", "other-chain.pem": "rsa chain.pem",
      "other-key.pem": "rsa key.pem", "ca.pem": "ca.pem", "consul-token": "consul-token",
    ]
    for (copy, name) in names { host[file: "\(sources)/\(name)"] = host[file: "\(copies)/\(copy)"] }
    let words = [
      "--balancer", "classic-elb", "--pause", "localhost", "-S", "--target", "service",
      "-c", "\(sources)/chain.pem", "-k", "\(sources)/key.pem",
      "-c", "\(sources)/rsa chain.pem", "-k", "\(sources)/rsa key.pem",
      "--vault-cacert", "\(sources)/ca.pem", "--passthrough-listen", ":8082", "-P", "8443",
      "--require-tag", "it's", "--require-tag", #"a\b $c"#, "127.0.0.1:8500",
    ]
    let environment = [
      "CONSUL_HTTP_AUTH": "user:a $b", "CONSUL_HTTP_TOKEN_FILE": "\(sources)/consul-token",
    ]
    #expect(host.setUp(words: words, environment: environment) == .success, "\(host.output)")
    #expect(host[file: host.layout.environmentFile] == text && !host.hasPrinted("replaces"))
    #expect(host.setUp(words: words) == .configuration)
    #expect(host.hasPrinted("would drop CONSUL_HTTP_AUTH, CONSUL_HTTP_TOKEN_FILE. "))
  }
}
