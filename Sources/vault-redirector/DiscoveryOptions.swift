import ArgumentParser
import Discovery
import Redirect
import TLS

/// The options that tell how the active node is found, and where clients are sent.
struct DiscoveryOptions: ParsableArguments {
  /// How the active node is recognised in Consul.
  enum Sign: String, CaseIterable, ExpressibleByArgument {
    case auto, tag, check
  }

  @Option(help: ArgumentHelp("Name of Vault's service in Consul.", valueName: "name"))
  var service = "vault"

  @Option(help: ArgumentHelp("Tag that the active node has in Consul.", valueName: "tag"))
  var activeTag = "active"

  @Option(
    help: ArgumentHelp(
      "Ignore nodes without this tag, such as those of a DR or performance secondary under the "
        + "same service name; repeatable.", valueName: "tag"))
  var requireTag: [String] = []

  @Option(
    help: ArgumentHelp(
      "Recognise the active node by its tag or by a passing check; auto uses the check only where "
        + "Vault has registered neither tags nor a check of its own. "
        + "(default: auto; check with --checkid)"))
  var select: Sign?

  @Option(
    help: ArgumentHelp(
      "Send clients to the node's name, its IP address, the address of the service, or the one "
        + "tagged wan or lan in Consul. (default: node)"))
  var target: TargetRule?

  @Option(
    help: ArgumentHelp(
      "Send clients to this URL, such as https://{node}.vault.example.com:{port}; {ip}, {address} "
        + "and {dc} are filled in, too.", valueName: "url"))
  var targetTemplate: String?

  @Option(
    help: ArgumentHelp(
      "Send clients only to these hosts: a CIDR block, or a name in which * stands for any "
        + "characters but dots, and ? for one; repeatable. (default: all)", valueName: "host"))
  var allowTarget: [String] = []

  @Flag(
    help: ArgumentHelp(
      "Ask each node that Consul lists for its own state, over verified TLS, and redirect only to "
        + "one that says it is active."))
  var verifyTarget = false

  @Option(help: "Consul datacenter of the service. (default: the agent's)")
  var datacenter: String?

  @Option(help: "Consul namespace of the service. (default: the agent's)")
  var namespace: String?

  @Option(help: "Consul admin partition of the service. (default: the agent's)")
  var partition: String?

  @Option(
    help: ArgumentHelp(
      "Ask this Vault node itself, and no Consul; repeatable. A name with several addresses, as a "
        + "headless service has, stands for a node at each.", valueName: "url"))
  var vaultAddr: [String] = []

  @Option(
    help: ArgumentHelp(
      "PEM file with the CAs of the Vault nodes. (default: VAULT_CACERT, else the system's)",
      valueName: "file"),
    completion: .file())
  var vaultCacert: String?

  @Option(
    help:
      "Seconds between two health checks of a standby; 0.1 for the active node, and 0.05 to 0.25 "
      + "for all while none is active.")
  var probeInterval = Duration.seconds(1)

  @Option(help: "Seconds for a node to answer a health check.")
  var probeTimeout = Duration.seconds(2)

  @Option(
    help:
      "Seconds that clients are still sent to the last active node while neither Consul nor Vault "
      + "answers, 2 or more; 0: for ever.", from: 2, orZero: true)
  var staleLimit = Duration.seconds(300)

  @Option(
    help: "Seconds that /vault-redirector-health stays 200 while neither Consul nor Vault answers; "
      + "0: as long as clients are sent to a node.", orZero: true)
  var healthStale = Duration.seconds(30)

  @Option(
    help: "Seconds that clients are still sent to a node that Consul lists no more; with "
      + "--verify-target longer, until a listed node says that it is active.", orZero: true)
  var vanishGrace = Duration.seconds(5)

  @Option(
    help: "Seconds that a request waits for an active node before it gets 503; 0: not at all.",
    orZero: true)
  var hold = Duration.seconds(10)

  @Option(
    help: "Maximum requests that wait for an active node; at most half of --max-connections.",
    in: 1...1_000_000)
  var holdMax = 1024

  @Option(
    help: "Seconds that /vault-redirector-health stays 200 after the active node is lost.",
    orZero: true)
  var healthGrace = Duration.seconds(15)

  @Flag(
    help: "Ask once, print the nodes and where clients would be sent, and exit: 0, 69 if nowhere.")
  var printTarget = false

  @Flag(help: "Print what --print-target finds as JSON.")
  var json = false
}

extension TargetRule: ExpressibleByArgument {
  /// The rules that `--target` accepts; a template has an option of its own.
  private static let named: KeyValuePairs<String, TargetRule> = [
    "node": .node, "ip": .ip, "service": .service, "wan": .wan, "lan": .lan,
  ]

  static var allValueStrings: [String] { named.map(\.key) }

  static var defaultCompletionKind: CompletionKind { .list(allValueStrings) }

  init?(argument: String) {
    guard let rule = Self.named.first(where: { $0.key == argument }) else { return nil }
    self = rule.value
  }

  fileprivate init(_ options: Options) throws(DiscoveryError) {
    let (target, isIP) = (options.discovery.target, options.inherited.ip)
    if let template = options.discovery.targetTemplate {
      guard target == nil, !isIP else {
        throw .invalid(
          option: "--target-template", reason: "cannot be used with --target or --ip")
      }
      self = .template(try TargetTemplate(template))
    } else {
      if isIP, target != nil {
        throw .invalid(option: "--target", reason: "cannot be used with --ip")
      }
      self = target ?? (isIP ? .ip : .node)
    }
  }
}

extension SelectionMode {
  /// `--checkid` without `--select` means `check`, as in version 0.1.
  fileprivate init(_ options: Options) throws(DiscoveryError) {
    let id = options.inherited.checkid
    switch options.discovery.select ?? (id == nil ? .auto : .check) {
    case .auto: self = .auto(id: id)
    case .check: self = .check(id: id)
    case .tag:
      if id != nil {
        throw .invalid(option: "--select", reason: "tag cannot be used with --checkid")
      }
      self = .tag
    }
  }
}

extension DiscoveryConfiguration {
  /// Reads the options and the environment for discovery.
  ///
  /// - Throws: wrong use, or a file that cannot be read or used, with the option or variable that
  ///   names it.
  init(_ options: Options, environment: [String: String]) throws(DiscoveryError) {
    let given = options.discovery
    let environment = Environment(environment)
    var allowed: [TargetPattern] = []
    for host in given.allowTarget { allowed.append(try TargetPattern(host)) }
    self.init(
      source: given.vaultAddr.isEmpty
        ? .consul(try ConsulSource(options, environment: environment))
        : .vault(try ProbeSource(options, environment: environment)),
      staleLimit: given.staleLimit, vanishGrace: given.vanishGrace,
      targets: TargetGuard(
        allowed: allowed.isEmpty ? nil : allowed, localHosts: LocalHosts.current().names),
      version: Version.number)
  }

  /// True if all clients are redirected to https.
  var sendsToHTTPS: Bool {
    switch source {
    case .consul(let consul): consul.rules.sendsToHTTPS
    case .vault(let nodes):
      nodes.template.map { $0.scheme == .https }
        ?? nodes.addresses.allSatisfy { $0.target.scheme == .https }
    }
  }
}

extension ConsulSource {
  fileprivate init(_ options: Options, environment: Environment) throws(DiscoveryError) {
    let (inherited, given) = (options.inherited, options.discovery)
    guard inherited.consulHostPort != nil || environment["CONSUL_HTTP_ADDR"] != nil else {
      throw .invalid(
        option: "CONSUL_HOST_PORT",
        reason: "missing; name Consul's address, or nodes with --vault-addr")
    }
    let compared = [
      ("--active-tag", [given.activeTag]), ("--require-tag", given.requireTag),
      ("--checkid", inherited.checkid.map { [$0] } ?? []),
    ]
    for (option, texts) in compared where !texts.joined().allSatisfy(\.isASCII) {
      throw .invalid(option: option, reason: "must be ASCII, because Consul's text is read as that")
    }
    let rules = SelectionRules(
      mode: try SelectionMode(options), activeTag: given.activeTag, requiredTags: given.requireTag,
      target: try TargetRule(options), scheme: inherited.https ? .https : .http)
    try self.init(
      access: ConsulAccess(
        address: inherited.consulHostPort, datacenter: given.datacenter,
        namespace: given.namespace, partition: given.partition, environment: environment),
      service: given.service, rules: rules, pollInterval: inherited.pollInterval,
      // The files for Vault are read only if nodes are asked with them.
      verification: given.verifyTarget ? ProbeSettings(given, environment: environment) : nil)
  }
}

extension ProbeSource {
  fileprivate init(_ options: Options, environment: Environment) throws(DiscoveryError) {
    let given = options.discovery
    if options.inherited.consulHostPort != nil {
      throw .invalid(
        option: "--vault-addr",
        reason: "cannot be used with CONSUL_HOST_PORT: remove one of them")
    }
    try refusePasswords(in: given.vaultAddr, option: "--vault-addr")
    var addresses: [VaultAddress] = []
    for url in given.vaultAddr { addresses.append(try VaultAddress(url)) }
    let template: TargetTemplate? =
      if let url = given.targetTemplate { try TargetTemplate(url) } else { nil }
    // Vault's variables are all about TLS, and may be set for other programs.
    let usesTLS = addresses.contains { $0.target.scheme == .https }
    let settings = try ProbeSettings(given, environment: usesTLS ? environment : Environment([:]))
    try self.init(
      addresses: addresses, template: template, security: settings.security,
      interval: settings.interval, timeout: settings.timeout)
  }
}

extension ProbeSettings {
  fileprivate init(
    _ options: DiscoveryOptions, environment: Environment
  ) throws(DiscoveryError) {
    self.init(
      security: try .vault(environment: environment, authorityFile: options.vaultCacert),
      interval: options.probeInterval, timeout: options.probeTimeout)
    // `security` has the name without its port, and an IPv6 address without its brackets.
    let variables = ["BAO_TLS_SERVER_NAME", "VAULT_TLS_SERVER_NAME"]
    if let variable = variables.first(where: { environment[$0] != nil }),
      let name = environment[variable], name.contains(":"), !name.hasSuffix("]")
    {
      throw .invalid(option: variable, reason: "has a port, which no certificate names; remove it")
    }
  }
}

extension StartupError {
  /// The error for an option, a variable or a file that discovery cannot use.
  init(discovery error: DiscoveryError) {
    let exitCode: ExitCode =
      switch error {
      case .invalid: .usage
      case .unreadable: .noInput
      case .unfit: .configuration
      case .credentials(_, let error): error.isFileUnreadable ? .noInput : .configuration
      }
    self.init(exitCode: exitCode, message: error.message)
  }
}
