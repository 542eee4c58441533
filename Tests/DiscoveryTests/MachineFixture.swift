@testable import Discovery
import Redirect
import Sys
import Telemetry
import TestSupport
import Testing

/// A `DiscoveryMachine` without sockets: the test responds to its requests.
final class MachineFixture {
  /// What this host uses towards any other.
  static let outboundAddress = "192.0.2.1"

  /// What a lookup sees of this host.
  var hostName = ""
  var interfaces: Set<String> = []
  let clock = ManualClock()
  let cell: ActiveNodeCell
  let logged = LogCapture()
  let machine: DiscoveryMachine
  let metrics = DiscoveryMetrics()
  /// The targets that `probe` refers to by index.
  var targets: [RedirectTarget] = []

  init(_ configuration: DiscoveryConfiguration, random: Double = 0.5) {
    cell = ActiveNodeCell(status: configuration.initialStatus, time: clock.source)
    machine = DiscoveryMachine(
      configuration, cell: cell, log: logged.log, metrics: metrics, random: { random },
      sourceAddress: { _ in SocketAddress(numeric: Self.outboundAddress, port: 1) })
  }

  static func consul(
    address: String = "127.0.0.1:8500", rules: SelectionRules = SelectionRules(),
    environment: [String: String] = [:], staleLimit: Duration = .seconds(300),
    pollInterval: Duration = .seconds(5), targets: TargetGuard = TargetGuard(),
    verifies: Bool = false, saved: SavedState = SavedState(options: "")
  ) throws -> MachineFixture {
    let access = try ConsulAccess(address: address, environment: Environment(environment))
    let source = try ConsulSettings(
      access: access, rules: rules, pollInterval: pollInterval,
      verification: verifies ? ProbeSettings(security: OutboundSecurity()) : nil)
    var configuration = DiscoveryConfiguration(
      source: .consul(source), staleLimit: staleLimit, targets: targets, version: "1.2.3")
    configuration.saved = saved
    return MachineFixture(configuration)
  }

  static func probes(_ hosts: [String], staleLimit: Duration = .seconds(300)) throws
    -> MachineFixture
  {
    let addresses = try hosts.map { try VaultAddress("https://\($0):8200") }
    let source = try NodeURLs(addresses, probes: ProbeSettings(security: OutboundSecurity()))
    let fixture = MachineFixture(
      DiscoveryConfiguration(source: .nodes(source), staleLimit: staleLimit, version: "1.2.3"))
    fixture.targets = addresses.map(\.target)
    fixture.lookUp()
    return fixture
  }

  var node: String? { cell.load().node?.name }
  var status: DiscoveryStatus { cell.load().status }

  /// The addresses that a lookup of each name finds. A name without an entry has one address of its
  /// own.
  var names: [String: [String]] = [:]

  /// Their lookups never end.
  var hangingNames: Set<String> = []

  /// Responds to the lookups that are due.
  func lookUp() {
    for query in machine.lookupsDue(now: clock.now) where !hangingNames.contains(query.host) {
      lookups += 1
      if !others.contains(query.host) { others.append(query.host) }
      let number = (targets.map(\.host) + others).firstIndex(of: query.host) ?? 0
      let list = (names[query.host] ?? ["192.0.2.\(number + 1)"]).compactMap {
        SocketAddress(numeric: $0, port: 0).map { ResolvedAddress(address: $0, name: nil) }
      }
      let failure = query.failure("Name or service not known")
      let found = query.interpret(list, hostName: hostName) { interfaces }
      machine.handle([(query, list.isEmpty ? failure : .success(found))], now: clock.now)
    }
  }

  /// The names that were looked up, in that order.
  private var others: [String] = []

  /// How many lookups were completed.
  var lookups = 0

  /// Returns the requests that are due now.
  func due() -> [(query: Query, request: OutboundRequest)] {
    lookUp()
    Driver.readToken(for: machine, time: clock.source)
    let requests = machine.due(now: clock.now)
    for (query, request) in requests {
      if query == .consul { consulRequest = request } else { openProbes.append(query) }
    }
    return requests
  }

  /// The open probes.
  private var openProbes: [Query] = []

  /// The open query to Consul.
  private var consulRequest: OutboundRequest?

  /// Moves the clock until the machine queries Consul, and returns the request.
  func nextQuery() throws -> OutboundRequest {
    for _ in 0..<10 {
      _ = due()
      if let request = consulRequest.take() { return request }
      let next = try #require(machine.nextAt)
      clock.advance(by: max(.zero, next - clock.now.monotonic))
    }
    throw Stuck()
  }

  struct Stuck: Error {}

  /// Waits for the next query to Consul and responds to it.
  @discardableResult
  func consul(_ response: OutboundResponse) throws -> OutboundRequest {
    let request = try nextQuery()
    machine.handle(.success(response), of: .consul, now: clock.now)
    return request
  }

  @discardableResult
  func consulFails(_ reason: String = "Connection refused") throws -> OutboundRequest {
    let request = try nextQuery()
    machine.handle(
      .failure(OutboundFailure(kind: .unreachable, reason: reason)), of: .consul, now: clock.now)
    return request
  }

  /// Responds to every probe that is due or open: with the status for its host, or with a failure if
  /// there is none.
  func probes(_ states: [String: Int]) {
    _ = due()
    let queries = openProbes
    openProbes = []
    for query in queries {
      guard case .probe(.health(let endpoint)) = query else {
        machine.handle(.success(OutboundResponse(status: 404)), of: query, now: clock.now)
        continue
      }
      let result: Result<OutboundResponse, OutboundFailure> =
        states[endpoint.target.host].map { .success(vaultResponse($0)) }
        ?? .failure(OutboundFailure(kind: .unreachable, reason: "refused"))
      machine.handle(result, of: query, now: clock.now)
    }
  }

  /// Responds to the probes, and to the lookups and leader queries that go with them.
  func settle(_ statuses: [String: Int]) {
    for _ in 0..<3 {
      clock.advance(by: .milliseconds(100))
      probes(statuses)
    }
  }

  /// The health request to the node with this index, at its current address.
  func health(of index: Int) -> Query { .probe(.health(endpoint(of: index))) }

  func endpoint(of index: Int) -> NodeEndpoint {
    machine.inventory.prober?.node(at: targets[index])?.member.knownEndpoint
      ?? NodeEndpoint(targets[index])
  }

  func probe(_ index: Int, _ status: Int?) {
    let result: Result<OutboundResponse, OutboundFailure> =
      status.map { .success(vaultResponse($0)) }
      ?? .failure(OutboundFailure(kind: .timedOut, reason: "timed out"))
    let query = health(of: index)
    openProbes.removeAll { $0 == query }
    machine.handle(result, of: query, now: clock.now)
  }
}

/// Vault's response to a health request with this status.
func vaultResponse(_ status: Int, cluster: String? = nil) -> OutboundResponse {
  var response = OutboundResponse(status: status)
  let id = cluster.map { #","cluster_id":"\#($0)""# } ?? ""
  let isStandby = [429, 472, 473, 474].contains(status)
  response.body = Array(
    """
    {"initialized":\(status != 501),"sealed":\(status == 503 || status == 501),\
    "standby":\(isStandby || status == 503 || status == 501)\(id)}
    """.utf8)
  return response
}

/// Consul's response with these entries.
func consulResponse(_ entries: String, index: String? = "7") -> OutboundResponse {
  var response = OutboundResponse(status: 200)
  response.body = Array("[\(entries)]".utf8)
  response.fields["x-consul-index"] = index
  return response
}

/// An entry of Consul's response with only the members that are needed.
func entry(
  _ name: String, tags: String = #"["active"]"#, address: String = "",
  nodeAddress: String = "10.0.0.1",
  port: String = "8200", modifyIndex: Int = 10, checks: String = "[]", more: String = ""
) -> String {
  """
  {"Node":{"Node":"\(name)","Address":"\(nodeAddress)","TaggedAddresses":{"wan":"198.51.100.1"}},
   "Service":{"ID":"vault:\(name)","Address":"\(address)","Port":\(port),"Tags":\(tags),
   "ModifyIndex":\(modifyIndex)\(more)},"Checks":\(checks)}
  """
}

extension MonotonicTime {
  /// The time this long after the clock's start.
  static func seconds(_ seconds: some BinaryInteger) -> MonotonicTime {
    .zero + Duration.seconds(seconds)
  }
  static func milliseconds(_ milliseconds: Int64) -> MonotonicTime {
    .zero + Duration.milliseconds(milliseconds)
  }
}

extension Query {
  /// The only request of `ConsulSource`.
  static let consul = Query.source
}

extension DiscoveryMachine {
  /// The hosts of the probed members' targets.
  var probedHosts: [String] { inventory.prober?.nodes.map(\.member.target.host) ?? [] }
}

extension HealthState {
  init(_ response: OutboundResponse) { self = HealthReport(.success(response)).state }
}
