import Glibc
import TestSupport
import Testing

/// These tests block their thread, so they run one at a time and leave the rest to other suites.
@Suite(.serialized) struct EndToEndTests {
  private let path = "/v1/secret/data/app?version=2"

  // MARK: Redirect

  @Test func redirectNamesTheActiveNode() throws {
    try Deployment.run { deployment in
      let client = try deployment.connectForRedirect()
      for request in [Message.request("PUT", path, body: "{}"), .request("GET", path)] {
        try client.send(request)
        let response = try client.receive()
        #expect(response.status == 307)
        #expect(response.fields["location"] == deployment.cluster.url(ofNode: 0) + path)
      }
    }
  }

  // MARK: Hold

  @Test(arguments: DiscoveryMode.allCases)
  func bothPortsHoldClientsForTheSuccessor(mode: DiscoveryMode) throws {
    try Deployment.run(mode) { deployment in
      try deployment.changeLeader(to: nil)
      let redirected = try deployment.connectForRedirect()
      try redirected.send(.request("GET", path))
      let relayed = try deployment.connectForRelay()
      try relayed.beginHandshake()
      try deployment.redirector.waitForMetric("http_requests_held_total 1")
      try deployment.redirector.waitForMetric("passthrough_holds_total 1")

      deployment.cluster.setLeader(1)
      let response = try redirected.receive()
      #expect(response.status == 307)
      #expect(response.fields["location"] == deployment.cluster.url(ofNode: 1) + path)
      #expect(try relayed.get(path).fields["x-node"] == "1")
    }
  }

  @Test func expiredHoldGives503AndClosesTheRelay() throws {
    try Deployment.run(options: ["--hold", "100ms"]) { deployment in
      try deployment.changeLeader(to: nil)
      let response = try deployment.connectForRedirect().get(path)
      #expect(response.status == 503)
      #expect(response.fields["retry-after"] == "1")
      #expect(throws: Connection.Failure.closed) { try deployment.connectForRelay().get(path) }
    }
  }

  // MARK: Relay

  @Test func relayCarriesSmallAndLargeBodiesBothWays() throws {
    try Deployment.run { deployment in
      let client = try deployment.connectForRelay()
      for count in [1, 150_000, 100] {
        let body = (0..<count).map { String($0) }.joined(separator: " ")
        try client.send(.request("PUT", path, body: body))
        let response = try client.receive()
        #expect(response.fields["x-node"] == "0")
        // A comparison inside the macro would print a megabyte on failure.
        let isIntact = response.body == body
        #expect(isIntact)
      }
    }
  }

  @Test func leaderChangeClosesRelaysToTheOldNode() throws {
    try Deployment.run { deployment in
      let client = try deployment.connectForRelay()
      #expect(try client.get(path).fields["x-node"] == "0")

      try deployment.changeLeader(to: 1)
      #expect(throws: Connection.Failure.closed) { try client.receive() }
      try deployment.redirector.waitForMetric(
        #"passthrough_connections_closed_total{reason="node_changed"} 1"#)
      #expect(try deployment.connectForRelay().get(path).fields["x-node"] == "1")
    }
  }

  // MARK: Certificate reload

  @Test(arguments: ["on", "off"])
  func reloadServesTheNewCertificateAndKeepsConnections(watch: String) throws {
    try Deployment.run(options: ["--cert-watch", watch]) { deployment in
      let established = try deployment.connectForRedirect()
      #expect(try established.get(path).status == 307)

      let renewed = deployment.certificates.renewed
      try deployment.replaceCredentials(
        certificate: renewed.pair.certificate, key: renewed.pair.key)
      if watch == "off" { deployment.redirector.process.send(signal: SIGHUP) }
      try deployment.redirector.waitForEvent("certificate_reloaded")

      #expect(try deployment.connectForRedirect(expecting: renewed).get(path).status == 307)
      #expect(throws: Connection.Failure.untrustedCertificate) {
        try deployment.connectForRedirect().get(path)
      }
      #expect(try established.get(path).status == 307)
    }
  }

  @Test func reloadWithTheWrongKeyKeepsTheOldCertificate() throws {
    try Deployment.run(options: ["--cert-watch", "off"]) { deployment in
      let certificates = deployment.certificates
      try deployment.replaceCredentials(
        certificate: certificates.renewed.pair.certificate, key: certificates.redirector.pair.key)
      deployment.redirector.process.send(signal: SIGHUP)
      try deployment.redirector.waitForEvent("tls_reload_failed")
      #expect(try deployment.connectForRedirect().get(path).status == 307)
    }
  }

  // MARK: Stop

  @Test func stopClosesIdleConnectionsOnBothPorts() throws {
    try Deployment.run(options: ["--shutdown-timeout", "5s"]) { deployment in
      let redirected = try deployment.connectForRedirect()
      #expect(try redirected.get(path).status == 307)
      let relayed = try deployment.connectForRelay()
      #expect(try relayed.get(path).status == 200)

      deployment.redirector.process.send(signal: SIGTERM)
      for client in [relayed, redirected] {
        #expect(throws: Connection.Failure.closed) { try client.receive() }
        client.hangUp()
      }
      try deployment.redirector.waitForExit()
    }
  }

  @Test func stopLetsARelayedRequestFinish() throws {
    try Deployment.run { deployment in
      let client = try deployment.connectForRelay()
      #expect(try client.get(path).status == 200)
      try client.send(.request("PUT", FakeCluster.slowPath, body: "credential"))
      try deployment.cluster.waitForSlowRequest()

      deployment.redirector.process.send(signal: SIGTERM)
      try deployment.redirector.waitForEvent("stopping")
      // Nothing signals that a relay was left alone, so give a wrong close the time to happen.
      usleep(300_000)
      deployment.cluster.finishSlowRequest()
      #expect(try client.receive().body == "credential")
      client.hangUp()
      try deployment.redirector.waitForExit()
    }
  }
}
