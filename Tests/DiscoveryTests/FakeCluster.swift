@testable import Discovery
import Redirect
import Sys
import Telemetry

/// A `DiscoveryMachine` with fake nodes that respond at once, or after `delay`. Any other host
/// refuses connections.
final class FakeCluster {
  /// The discovery modes that probe.
  enum Mode: CaseIterable { case direct, seed, consul }

  struct Node {
    var status: Int
    var cluster: String? = "ours"
    /// Its `leader_address`.
    var leader = ""
    /// Replaces that address in the response, which then has it only as `leader_cluster_address`.
    var sharedAddress: String?
    /// With `redact_addresses`, it names no leader.
    var isRedacted = false
    /// Its `active_time`, in seconds after a full minute.
    var activeSince: Int?
    /// Replaces the responses to paths with this ending.
    var override: (path: String, result: OutboundResult)?
    /// Requests for paths with this ending open a connection, which shows these certificates.
    var handshake: (path: String, certificates: [NodeCertificate])?

    static func active(_ host: String, cluster: String = "ours") -> Node {
      Node(status: 200, cluster: cluster, leader: "https://\(host):8200")
    }

    static func standby(of host: String?, cluster: String = "ours") -> Node {
      Node(status: 429, cluster: cluster, leader: host.map { "https://\($0):8200" } ?? "")
    }

    static let sealed = Node(status: 503)

    static var unreachable: Node { .timingOut(handshake: .missing) }

    static func timingOut(handshake: OutboundFailure.Handshake) -> Node {
      let failure = OutboundFailure(kind: .timedOut, reason: "timed out", handshake: handshake)
      return Node(status: 0, override: ("", .failure(failure)))
    }

    static var withoutStorage: Node {
      let response = OutboundResponse(status: 500, body: Array(#"{"errors":[]}"#.utf8))
      return Node(status: 500, override: ("", .success(response)))
    }

    func respond(to path: String) -> OutboundResult {
      result(for: path).map { response in
        guard let handshake, path.hasSuffix(handshake.path) else { return response }
        var response = response
        response.certificates = handshake.certificates
        return response
      }
    }

    private func result(for path: String) -> OutboundResult {
      if let override, path.hasSuffix(override.path) { return override.result }
      guard path == "/v1/sys/leader", status != 503 else {
        return .success(vaultResponse(status, cluster: cluster))
      }
      var body = #"{"ha_enabled":true,"is_self":\#(status == 200),"#
      if let activeSince { body += #""active_time":"2027-01-01T00:00:\#(activeSince)Z","# }
      let leader = isRedacted ? "" : leader
      if let sharedAddress, !leader.isEmpty {
        body += #""leader_address":"\#(sharedAddress)","leader_cluster_address":"\#(leader)"}"#
      } else {
        body += #""leader_address":"\#(leader)"}"#
      }
      return .success(OutboundResponse(status: 200, body: Array(body.utf8)))
    }
  }

  private struct OpenRequest {
    let query: Query
    let request: OutboundRequest
    var end: MonotonicTime
    var isOnDeadConnection = false
  }

  let fixture: MachineFixture
  /// By host name, or by IP address.
  var nodes: [String: Node] = [:]
  /// How many pooled connections to each host get no response. Unless a request needs a new
  /// connection, it uses one of these up, and times out.
  var deadConnections: [String: Int] = [:]
  /// The requests of the last `run`.
  private(set) var requests: [OutboundRequest] = []
  /// Every host that has been the target.
  private(set) var targets: Set<String> = []
  /// The number of results after which there was no target, although there had been one.
  private(set) var gaps = 0

  /// Called once for each request.
  var delay: (OutboundRequest) -> Duration = { _ in .zero }
  var clientsPerSecond = 0
  private var clients = 0.0
  private var open: [OpenRequest] = []

  /// - Parameter hosts: of `--vault-seed` if `areSeeds`, else of `--vault-addr`.
  init(
    _ hosts: [String], areSeeds: Bool = false, scheme: String = "https",
    requiresHTTPS: Bool = false, template: String? = nil, pinned: String? = nil,
    targets: TargetGuard = TargetGuard(), saved: SavedState = SavedState(options: "")
  ) throws {
    let urls = try NodeURLs(
      hosts.map { try VaultAddress("\(scheme)://\($0):8200") },
      template: template.map { try TargetTemplate($0) },
      probes: ProbeSettings(security: OutboundSecurity(), clusterID: pinned))
    var configuration = DiscoveryConfiguration(
      source: areSeeds ? .seeds(urls, requiresHTTPS: requiresHTTPS) : .nodes(urls),
      targets: targets, version: "1")
    configuration.saved = saved
    configuration.stateFile = "/var/state.json"
    fixture = MachineFixture(configuration)
  }

  /// In Consul's catalog, each host keeps the tag that it had at the first query.
  init(
    _ hosts: [String], mode: Mode, pinned: String? = nil, serverName: String? = nil,
    targets: TargetGuard = TargetGuard(), saved: SavedState = SavedState(options: ""),
    staleLimit: Duration = .seconds(300), requiredTags: [String] = []
  ) throws {
    self.requiredTags = requiredTags
    var probes = ProbeSettings(security: OutboundSecurity(), clusterID: pinned)
    probes.security.serverName = serverName
    let urls = try NodeURLs(hosts.map { try VaultAddress("https://\($0):8200") }, probes: probes)
    let consul = try ConsulSettings(
      access: ConsulAccess(address: "127.0.0.1:8500", environment: Environment([:])),
      rules: SelectionRules(requiredTags: requiredTags, scheme: .https), verification: probes)
    let source: DiscoveryConfiguration.Source =
      switch mode {
      case .direct: .nodes(urls)
      case .seed: .seeds(urls, requiresHTTPS: false)
      case .consul: .consul(consul)
      }
    var configuration = DiscoveryConfiguration(
      source: source, staleLimit: staleLimit, targets: targets, version: "1")
    configuration.saved = saved
    fixture = MachineFixture(configuration)
    registered = hosts
    known = hosts
  }

  /// What Consul lists. A change ends the blocking query, and gives each host its present tag.
  var registered: [String] = [] {
    didSet {
      known += registered.filter { !known.contains($0) }
      catalog = makeCatalog()
      for index in open.indices where open[index].request.service == .consul {
        open[index].end = .zero
      }
    }
  }
  /// The ID of a critical check, by host.
  var criticalChecks: [String: String] = [:] { didSet { registered += [] } }
  /// The hosts that lack the tags of `--require-tag`.
  var untagged: Set<String> = [] { didSet { registered += [] } }
  private var requiredTags: [String] = []
  /// Every host that has been registered. Its place here gives it its address.
  private var known: [String] = []
  private var catalogIndex = 6
  private lazy var catalog = makeCatalog()

  private func makeCatalog() -> OutboundResponse {
    catalogIndex += 1
    let entries = registered.map { host in
      var tags = [nodes[host]?.status == 200 ? "active" : "standby"]
      if !untagged.contains(host) { tags += requiredTags }
      let number = (known.firstIndex(of: host) ?? 0) + 1
      let checks = criticalChecks[host].map { #"[{"CheckID":"\#($0)","Status":"critical"}]"# }
      return entry(
        host, tags: "\(tags)", nodeAddress: "192.0.2.\(number)", checks: checks ?? "[]")
    }
    return consulResponse(entries.joined(separator: ","), index: "\(catalogIndex)")
  }

  var target: String? { fixture.cell.load().node?.target.host }

  var failedLookups: Double {
    let families = fixture.metrics.families(fixture.cell.load(), at: fixture.clock.now)
    let samples = families.first { $0.name == "discovery_lookups_total" }?.samples
    return samples?.first { $0.labels[0].value == "error" }?.value ?? 0
  }

  /// A long history then takes fewer probes.
  func slowDown() { delay = { _ in .seconds(1) } }

  func logged(_ text: String) -> [String] { fixture.logged.lines(containing: text) }

  func hasOpenRequest(to host: String) -> Bool { open.contains { $0.request.host == host } }

  /// The open requests to these hosts end in the next `run`.
  func finishRequests(to hosts: [String]) {
    for index in open.indices where hosts.contains(open[index].request.host) {
      open[index].end = .zero
    }
  }

  /// Responds to all requests for this time; to simultaneous ones in the order of `hosts`.
  func run(for time: Duration = .seconds(3), order hosts: [String] = []) {
    requests = []
    let end = fixture.clock.now.monotonic + time
    while fixture.clock.now.monotonic < end {
      let now = fixture.clock.now.monotonic
      fixture.machine.record(clients: UInt64(clients), now: fixture.clock.now)
      let due = fixture.due().map { (rank: hosts.firstIndex(of: $0.request.host) ?? 0, sent: $0) }
      for (query, request) in due.sorted(by: { $0.rank < $1.rank }).map(\.sent) {
        requests.append(request)
        open.append(send(request, for: query, now: now))
      }
      let finished = open.filter { $0.end <= now }
      open.removeAll { $0.end <= now }
      for sent in finished {
        fixture.machine.handle(result(of: sent), of: sent.query, now: fixture.clock.now)
        if let target { targets.insert(target) } else if !targets.isEmpty { gaps += 1 }
      }
      let next = open.map(\.end).reduce(min(fixture.machine.nextAt ?? end, end), min)
      let step = max(.milliseconds(1), next - now)
      clients += Double(clientsPerSecond) * (step / .seconds(1))
      fixture.clock.advance(by: step)
    }
  }

  private func send(_ request: OutboundRequest, for query: Query, now: MonotonicTime) -> OpenRequest
  {
    if !request.needsNewConnection, let count = deadConnections[request.host], count > 0 {
      deadConnections[request.host] = count - 1
      return OpenRequest(
        query: query, request: request, end: now + request.timeout, isOnDeadConnection: true)
    }
    let isBlocking = request.path.contains("index=")
    let end = now + (isBlocking ? .seconds(10) : delay(request))
    return OpenRequest(query: query, request: request, end: end)
  }

  private func result(of sent: OpenRequest) -> OutboundResult {
    if sent.isOnDeadConnection {
      return .failure(OutboundFailure(kind: .timedOut, reason: "timed out", handshake: .notNeeded))
    }
    let request = sent.request
    if request.service == .consul { return .success(catalog) }
    let node = request.addresses.compactMap { nodes[$0] }.first ?? nodes[request.host]
    return node?.respond(to: request.path)
      ?? .failure(OutboundFailure(kind: .refused, reason: "refused"))
  }
}
