import Configuration
import Testing

@testable import Operator

/// Exit code 75: the service is installed, and set-up must be run again.
@Suite struct IncompleteSetupTests {
  let host = FakeHost()

  @Test(arguments: [simplest, "\(simplest) --cluster-id blue", "--balancer nlb 127.0.0.1:1"])
  func everyRunWithoutATargetIsIncomplete(line: String) {
    host.finding = ClusterFinding(reason: "connection refused")
    host.diagnosis = [.fail("active_node", "connection refused", remedy: "open the port")]
    #expect(host.setUp("\(line) --dry-run") == .success)
    #expect(host.setUp(line).rawValue == 75)
    #expect(host.systemd.process != nil)
    #expect(host.hasPrinted("the service is installed, but no active node was found"))
    #expect(host.output.last == "changed: the new settings are in effect")

    #expect(host.setUp(line) == .temporaryFailure)
    #expect(host.output.last == "unchanged: nothing was changed")

    host.finding = FakeHost.up
    host.diagnosis = []
    #expect(host.setUp(line) == .success)
  }

  @Test func twoClustersAreIncompleteUntilOneIsPinned() {
    host.finding.clusters = ["blue", "green"]
    #expect(host.setUp("\(simplest) --dry-run") == .success)
    #expect(host.setUp(simplest) == .temporaryFailure)
    #expect(host.hasPrinted("no cluster is pinned; run this again with --cluster-id"))
    #expect(host.setUp("\(simplest) --cluster-id blue") == .success)
    #expect(host.setUp(simplest) == .success)
  }

  @Test func nodesWithoutAClusterIDNeedNoPin() {
    host.finding.clusters = []
    #expect(host.setUp(simplest) == .success)
    #expect(!host.hasPrinted("Run this again"))
  }

  @Test func aTargetThatHasNotRespondedMayHaveAClusterID() {
    host.finding.clusters = []
    host.finding.nodes = [FakeHost.node(.rateLimited)]
    #expect(host.setUp(simplest) == .temporaryFailure)
  }

  @Test func aFailedDiagnosisOutranksAMissingPin() {
    host.finding.clusters = ["blue", "green"]
    host.diagnosis = [.fail("consul", "Permission denied", remedy: "add the group")]
    #expect(host.setUp(simplest) == .unavailable)
  }
}
