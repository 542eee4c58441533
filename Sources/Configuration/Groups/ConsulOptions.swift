import ArgumentParser
import Discovery
import Redirect
import Sys

struct ConsulOptions: ParsableArguments {
  enum Selector: String, CaseIterable {
    case auto, tag, check
  }

  /// Keeps `-p 0`, which the Python vault-redirector 0.2.0 accepted, from becoming a busy loop.
  private static let pollIntervalMin = Duration.milliseconds(10)

  @Argument(
    help: ArgumentHelp(
      "Consul's address: host:port, http://..., https://... or unix://...; separate several by commas.",
      valueName: "CONSUL_HOST_PORT"))
  var consulHostPort: String?

  @Option("Name of Vault's service in Consul.")
  var service = "vault"

  @Option("Tag of the active node in Consul.")
  var activeTag = Tag(value: "active")

  @Option(
    "Ignore nodes without this tag, such as those of a DR or performance secondary with the same "
      + "service name; repeatable.")
  var requireTag: [Tag] = []

  @Option(
    "Identify the active node by its tag or by a passing check; auto uses the check only if Vault "
      + "registered neither tags nor its own check. (default: auto; check with --checkid)")
  var select: Word<Selector>?

  @Option(
    "ID of the Consul check that passes only on the active node. Without this flag, selection by "
      + "check needs all of the service's checks to pass. (default: none)",
    short: "C", valueName: "id")
  var checkid: Tag?

  @Option("Consul datacenter of the service. (default: the agent's)")
  var datacenter: String?

  @Option("Consul namespace of the service. (default: the agent's)")
  var namespace: String?

  @Option("Consul admin partition of the service. (default: the agent's)")
  var partition: String?

  @Option("Interval between queries if Consul does not support blocking queries.", short: "p")
  var pollInterval = Delay(seconds: 5)

  /// `--checkid` without `--select` means `--select check`, since selection by tag would ignore the
  /// check's ID.
  var selector: Selector {
    if let select { return select.value }
    return checkid == nil ? .auto : .check
  }

  func source(
    redirect: RedirectOptions, probes: ProbeOptions, environment: Environment
  ) throws(DiscoveryError) -> ConsulSettings {
    guard consulHostPort != nil || environment["CONSUL_HTTP_ADDR"] != nil else {
      throw .invalid(
        option: "CONSUL_HOST_PORT",
        reason: "missing; give Consul's address, --vault-seed or --vault-addr (see -h)")
    }
    if selector == .tag, checkid != nil {
      throw .conflict(option: "--select", reason: "tag cannot be used with --checkid")
    }
    let mode: SelectionMode =
      switch selector {
      case .auto: .auto(id: checkid?.value)
      case .check: .check(id: checkid?.value)
      case .tag: .tag
      }
    let rules = SelectionRules(
      mode: mode, activeTag: activeTag.value, requiredTags: requireTag.map(\.value),
      target: try redirect.rule(), scheme: redirect.https ? .https : .http)
    return try ConsulSettings(
      access: ConsulAccess(
        address: consulHostPort.map { listItems($0).joined(separator: ",") },
        datacenter: datacenter, namespace: namespace, partition: partition,
        environment: environment),
      service: service, rules: rules, pollInterval: max(pollInterval.value, Self.pollIntervalMin),
      // Vault's TLS files are read only if nodes are probed.
      verification: probes.verifyTarget ? probes.settings(environment) : nil)
  }
}
