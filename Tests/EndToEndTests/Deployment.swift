import Glibc
import Sys
import TestSupport
import Testing

enum DiscoveryMode: CaseIterable {
  case consul, verifiedConsul, direct, seed
}

/// A redirector in front of a fake cluster.
struct Deployment {
  let certificates: Certificates
  let cluster: FakeCluster
  let redirector: Redirector
  /// The redirector's certificate and key.
  let credentialFile: String

  /// Runs `body` once node 0 is known to be active. Afterwards the redirector must exit with 0.
  static func run(
    _ mode: DiscoveryMode = .verifiedConsul, options: [String] = [],
    sourceLocation: SourceLocation = #_sourceLocation, _ body: (Deployment) throws -> Void
  ) throws {
    let deployment = try Deployment(mode, options: options)
    let redirector = deployment.redirector
    defer {
      redirector.kill()
      deployment.cluster.stop()
    }
    do {
      try redirector.waitForActiveNode(deployment.cluster.address(ofNode: 0))
      try body(deployment)
      redirector.process.send(signal: SIGTERM)
      try redirector.requireCleanExit()
    } catch {
      let log = try redirector.process.output()
      Issue.record("\(error). The redirector's log:\n\(log)", sourceLocation: sourceLocation)
    }
  }

  private init(_ mode: DiscoveryMode, options: [String]) throws {
    certificates = try Certificates.shared.get()
    cluster = try FakeCluster(identity: certificates.vault)
    let pair = certificates.redirector.pair
    credentialFile = try Scratch.join(pair.certificate, pair.key)

    let consul = ["--https", "--target", "service", "\(cluster.consul.address)"]
    let probes = ["--vault-cacert", certificates.vault.caFile, "--probe-timeout", "10s"]
    let discovery: [String] =
      switch mode {
      case .consul: consul
      case .verifiedConsul: ["--verify-target"] + probes + consul
      case .direct:
        probes + ["--vault-addr", "\(cluster.url(ofNode: 0)),\(cluster.url(ofNode: 1))"]
      case .seed: probes + ["--vault-seed", cluster.url(ofNode: 1)]
      }
    let serving = ["--cert-path", credentialFile, "--workers", "2", "--close-spread", "100ms"]
    redirector = try Redirector(options: serving + options + discovery)
  }

  func connectForRedirect(expecting identity: Identity? = nil) throws -> Connection {
    try redirector.connect(to: "public", .tlsClient(expecting: identity ?? certificates.redirector))
  }

  /// Trusts only Vault's CA, because TLS must end at the node.
  func connectForRelay() throws -> Connection {
    try redirector.connect(to: "passthrough", .tlsClient(expecting: certificates.vault))
  }

  /// Changes the leader, and waits until the redirector knows.
  func changeLeader(to node: Int?) throws {
    cluster.setLeader(node)
    try redirector.waitForActiveNode(node.map(cluster.address))
  }

  func replaceCredentials(certificate: String, key: String) throws {
    // rename(2) reads both strings during the call only.
    let result = unsafe rename(try Scratch.join(certificate, key), credentialFile)
    try #require(result == 0)
  }
}
