import Configuration
import TestSupport
import Testing

@testable import Operator

/// Set-up places a client certificate and its key one by one, so it may copy only one of them.
@Suite struct SplitPairTests {
  let host = FakeHost()
  let pair: Authority.Pair

  init() throws { pair = try Authority("split-pair").issue("redirector") }

  private func setUp(certificate: String, key: String, flags: String = simplest) -> ExitCode {
    host.setUp(flags, environment: [certificate: pair.certificate, key: pair.key])
  }

  @Test(arguments: [
    ("VAULT_CLIENT_CERT", "VAULT_CLIENT_KEY", simplest),
    ("VAULT_CLIENT_CERT", "BAO_CLIENT_KEY", simplest),
    ("CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY", "--balancer haproxy https://127.0.0.1:8501"),
  ])
  func aCopiedKeyIsAWarningAtEachRun(certificate: String, key: String, flags: String) {
    host.readable = [pair.certificate]
    for result in ["changed:", "unchanged:"] {
      #expect(setUp(certificate: certificate, key: key, flags: flags) == .success)
      #expect(host.hasPrinted("warning: the service reads a copy of \(key), but \(certificate) in"))
      #expect(host.output.last?.hasPrefix(result) == true)
    }
  }

  @Test func aCopiedCertificateIsAWarningToo() {
    host.readable = [pair.key]
    #expect(setUp(certificate: "VAULT_CLIENT_CERT", key: "VAULT_CLIENT_KEY") == .success)
    #expect(host.hasPrinted("warning: the service reads a copy of VAULT_CLIENT_CERT, but"))
  }

  @Test(arguments: [true, false])
  func filesThatStayTogetherAreNoWarning(areReadable: Bool) {
    if areReadable { host.readable = [pair.certificate, pair.key] }
    #expect(setUp(certificate: "VAULT_CLIENT_CERT", key: "VAULT_CLIENT_KEY") == .success)
    #expect(host.hasPrinted("The service reads these copies") == !areReadable)
    #expect(!host.hasPrinted("splits the pair"))
  }
}
