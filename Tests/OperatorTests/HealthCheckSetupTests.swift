import Configuration
import TestSupport
import Testing

@testable import Operator

/// Behind an NLB with PROXY protocol, the default health check goes to the client port.
@Suite struct HealthCheckSetupTests: SiteWithSource {
  let host = FakeHost()
  let source: Authority.Pair
  let authority: Authority

  private static let problem = "an NLB's HTTPS check of the client port cannot pass"
  private static let strictFlags = ["--tls-min 1.3", "--tls-policy modern", "--client-ca CA"]

  init() throws {
    authority = try Authority("root")
    source = try authority.issue("localhost")
    #expect(setUp("--balancer nlb --proxy-protocol v2 --proxy-protocol-from ::1") == .success)
  }

  private func update(_ flags: String) -> ExitCode {
    host.setUp("--update " + flags.replacing("CA", with: authority.pair.certificate))
  }

  @Test(arguments: strictFlags)
  func aCheckThatCannotPassIsRefusedUntilThereIsAHealthPort(flags: String) throws {
    #expect(update(flags) == .configuration && host.steps == 0 && host.hasPrinted(Self.problem))
    #expect(try run(commands(in: host.output.first)[0]) == .success)
    #expect(update(flags) == .success && !host.hasPrinted(Self.problem))
    #expect(host.hasPrinted("Check HTTP port 8081"))
    #expect(update("--unset health-listen") == .configuration)
  }

  @Test(arguments: strictFlags)
  func aHostThatHasSuchACheckOnlyWarns(flags: String) {
    for line in ["\(flags) --force", "--hold 50"] {
      #expect(update(line) == .success && host.hasPrinted("warning: \(Self.problem)"))
    }
  }

  @Test func aNewHostOnlyWarnsUnlessTheProxyVersionIsWrong() {
    let new = FakeHost()
    let play =
      "\(seed) --balancer nlb -c \(source.certificate) -k \(source.key) --tls-min 1.3 "
      + "--proxy-protocol-from ::1 --proxy-protocol"
    #expect(new.setUp("\(play) v1") == .configuration && new.steps == 0)
    #expect(new.setUp("\(play) v2") == .success && new.hasPrinted("warning: \(Self.problem)"))
    #expect(new.hasPrinted("repeat this command with `--health-listen :8081`"))
    #expect(!new.hasPrinted("--update --health-listen"))
    #expect(new.setUp("\(play) v2") == .success && new.steps == 0)
  }

  @Test(arguments: [
    "--client-ca CA --client-verify optional", "--tls-min 1.3 --balancer haproxy",
    "--tls-min 1.3 --unset proxy-protocol,proxy-protocol-from",
  ])
  func aCheckThatCanPassIsAccepted(flags: String) {
    #expect(update(flags) == .success && !host.hasPrinted(Self.problem))
  }
}
