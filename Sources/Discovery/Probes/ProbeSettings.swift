import Redirect

package struct ProbeSettings: Sendable {
  package var security: OutboundSecurity
  /// The time between two probes of a standby while an active node is known.
  package var interval: Duration
  /// The time limit of one probe, from connecting to the last byte.
  package var timeout: Duration
  /// `--cluster-id`: the only cluster whose nodes are eligible.
  package var clusterID: String?

  package init(
    security: OutboundSecurity, interval: Duration = .seconds(1), timeout: Duration = .seconds(2),
    clusterID: String? = nil
  ) {
    self.security = security
    self.interval = interval
    self.timeout = timeout
    self.clusterID = clusterID
  }

  func request(_ probe: Probe, userAgent: String, connectionAgeMax: Duration) -> OutboundRequest {
    let target = probe.endpoint.target
    let isHealth = probe == .health(probe.endpoint)
    return OutboundRequest(
      usesTLS: target.scheme == .https, host: target.host, port: target.port,
      addresses: probe.endpoint.addresses, path: isHealth ? "/v1/sys/health" : "/v1/sys/leader",
      fields: [
        ("User-Agent", userAgent),
        // Make a standby respond itself. Otherwise OpenBao 2.7 with
        // `consistency_missing_header_forward` forwards the probe to the leader, and the standby
        // seems active.
        ("X-Vault-Inconsistent", "fail"),
        // A Vault Agent with `require_request_header` refuses requests without this field.
        ("X-Vault-Request", "true"),
      ],
      timeout: timeout, connectTimeout: timeout, bodyBytesMax: 64 << 10, security: security,
      connectionAgeMax: connectionAgeMax,
      // An age limit of zero means that the address may be a load balancer, and each probe gets a
      // new connection. Keep that connection open for the leader query that follows, so that the
      // query reaches the same node.
      followedStatuses: isHealth && connectionAgeMax == .zero ? HealthState.servingStatuses : [],
      watchesConnection: isHealth)
  }

  /// Whether libcurl probes both endpoints over the same connections. With `VAULT_TLS_SERVER_NAME`,
  /// it does so for all URLs that lead to one address.
  func sharesConnections(_ first: NodeEndpoint, with second: NodeEndpoint) -> Bool {
    func pool(of endpoint: NodeEndpoint) -> (url: String, server: String) {
      let request = request(.health(endpoint), userAgent: "", connectionAgeMax: .zero)
      return (request.urlByServerName.lowercased(), request.server)
    }
    return pool(of: first) == pool(of: second)
  }
}

/// A request to one node.
enum Probe: Hashable, Sendable {
  case health(NodeEndpoint)
  case leader(NodeEndpoint)

  /// The age up to which a connection is reused. A new one verifies the certificate again.
  static let connectionAgeMax = Duration.seconds(60)
  /// The age limit for a seed's connection. A seed may be a load balancer that an operator switches
  /// to another cluster. Only a new connection shows that switch, and clients move 30 s later.
  static let seedConnectionAgeMax = Duration.seconds(55)
  /// The age limit while there is no target. Behind a virtual address or a load balancer, only a
  /// new connection can reach another node.
  static let searchConnectionAgeMax = Duration.seconds(1)

  /// The wait after a node has rejected a request. Probes must not use up the clients' quota.
  static func backoff(retryAfter: Duration?) -> Duration {
    min(max(.milliseconds(500), retryAfter ?? .zero), .seconds(60))
  }

  var endpoint: NodeEndpoint {
    switch self {
    case .health(let endpoint), .leader(let endpoint): endpoint
    }
  }
}
