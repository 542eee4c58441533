import Configuration
import Redirect
import Testing

@testable import Operator

@Suite struct SetupMessageTests {
  let host = FakeHost()

  @Test func theTargetIsNamedOnlyIfTheServiceWorks() {
    let claim = "Clients are redirected to https://vault-a:8200."
    host.setUp(simplest)
    #expect(host.hasPrinted(claim))

    host.diagnosis = [.fail("consul", "Permission denied", remedy: "add the group")]
    #expect(host.setUp(simplest) == .unavailable)
    #expect(!host.hasPrinted(claim))

    host.diagnosis = [.ok("active_node", "vault-a")]
    host.systemd.hasTarget = false
    #expect(host.setUp(simplest) == .temporaryFailure)
    #expect(!host.hasPrinted(claim))
  }

  @Test func anExpiredNodeCertificateIsNotBlamedOnItsNames() throws {
    let node = NodeReport(
      name: "a", address: "a:8200", state: .untrusted, fault: .expiredCertificate)
    let error = try #require(throws: CommandError.self) {
      try ClusterFinding(reason: "reworded", nodes: [node]).cluster(pinned: nil)
    }
    #expect(error.exitCode == .unavailable)
    #expect(error.message.contains("renew"))
    #expect(!error.message.contains("names"))
  }

  @Test(arguments: [
    ("classic-elb --passthrough-listen :8082", true),
    ("haproxy --passthrough-listen :8082 --passthrough-proxy-protocol v2", true),
    ("haproxy --passthrough-listen :8082 --proxy-protocol v2 --proxy-protocol-from ::1", false),
    ("classic-elb --passthrough-listen :8082 --passthrough-proxy-protocol off", false),
    ("nlb --passthrough-listen :8082", false),
    ("classic-elb", false),
  ])
  func aBalancerThatHidesPassthroughClientsIsAWarning(flags: String, warns: Bool) {
    #expect(host.setUp("\(seed) --balancer \(flags)") == .success)
    #expect(host.hasPrinted("warning: without --proxy-protocol") == warns)
    #expect(host.hasPrinted("changed: the new settings are in effect"))
  }

  @Test(arguments: [
    ("nlb", "8081"), ("classic-elb", "8081"), ("haproxy --health-listen :9000", "9000"),
  ])
  func theHealthPortMustBeOpenToTheBalancer(flags: String, port: String) {
    #expect(host.setUp("\(seed) --balancer \(flags)") == .success)
    #expect(host.hasPrinted("Let the load balancer through to port \(port) "))
  }

  @Test func aCheckOnTheClientPortNeedsNoFurtherPort() {
    let flags = "--balancer nlb --proxy-protocol v2 --proxy-protocol-from 192.0.2.0/24"
    #expect(host.setUp("\(seed) \(flags)") == .success)
    #expect(!host.hasPrinted("Let the load balancer through"))
  }

  @Test func anUnreachableVaultIsNotCalledSealed() {
    host.finding = ClusterFinding(reason: "no route", nodes: [FakeHost.node(.unreachable)])
    #expect(host.setUp(simplest) == .temporaryFailure)
    #expect(host.hasPrinted("Run this again once"))
    #expect(!host.hasPrinted("sealed"))
  }

  @Test(arguments: [true, false])
  func aWaitForConsulIsAnnouncedBeforeTheStart(isRunning: Bool) throws {
    if isRunning { host.setUp(simplest) }
    host.systemd.serviceProperties = ["After": ["network.target consul.service"]]
    host.listedJobs = "7 consul.service start running"
    #expect(host.setUp("\(simplest) --hold 50") == .success)
    let index = try #require(host.output.firstIndex { $0.contains("will wait for consul.service") })
    #expect(host.output[index + 1].hasPrefix(isRunning ? "systemctl restart" : "systemctl start"))
    #expect(!host.hasPrinted("takes a few seconds"))
  }

  @Test(arguments: ["7 ssh.service start running", nil])
  func otherJobsOrAFailedQueryChangeNothing(jobs: String?) {
    host.setUp(simplest)
    host.systemd.serviceProperties = ["After": ["consul.service"]]
    host.listedJobs = jobs
    #expect(host.setUp("\(simplest) --hold 50") == .success)
    #expect(host.hasPrinted("takes a few seconds"))
    #expect(!host.hasPrinted("will wait"))
  }
}
