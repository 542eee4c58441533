import ArgumentParser

extension Options {
  /// The declared defaults, which ArgumentParser reveals only by parsing. They are cached, because
  /// in a debug build each parse validates all declarations many times.
  private static let defaults = try? Options.parse([])

  /// Builds the options from error-free settings. A setting that has no effect adds a warning to
  /// `settings`, or throws; see `Requirement`.
  init(_ settings: inout Settings) throws(CommandError) {
    try self.init(assigning: settings.all)
    let requirements = Requirement.all(self, environment: settings.environment)
    for requirement in requirements where !requirement.isMet {
      try requirement.report(in: &settings)
    }
  }

  init(assigning settings: [Setting]) throws(CommandError) {
    guard let defaults = Self.defaults else { throw .rejectedOptions }
    self = defaults
    for setting in settings where !setting.isOff {
      try assign(setting)
    }
  }

  private mutating func assign(_ setting: Setting) throws(CommandError) {
    switch setting.key {
    case .port: listeners.port = try setting.typedValue()
    case .bind: listeners.bind.append(try setting.typedValue())
    case .workers: listeners.workers = try setting.typedValue()
    case .proxyProtocol: listeners.proxyProtocol = try setting.typedValue()
    case .proxyProtocolFrom: listeners.proxyProtocolFrom.append(try setting.typedValue())
    case .admin: listeners.admin = try setting.typedValue()
    case .adminAllowRemote: listeners.adminAllowRemote = true
    case .healthListen: listeners.healthListen = try setting.typedValue()

    case .certPath: tls.certPath.append(try setting.typedValue())
    case .keyPath: tls.keyPath.append(try setting.typedValue())
    case .tlsPolicy: tls.tlsPolicy = try setting.typedValue()
    case .tlsMin: tls.tlsMin = try setting.typedValue()
    case .tlsCiphers: tls.tlsCiphers = try setting.typedValue()
    case .tlsCiphersuites: tls.tlsCiphersuites = try setting.typedValue()
    case .tlsGroups: tls.tlsGroups = try setting.typedValue()
    case .certWatch: tls.certWatch = try setting.typedValue()
    case .ticketKeyFile: tls.ticketKeyFile = try setting.typedValue()
    case .ticketKeyState: tls.ticketKeyState = try setting.typedValue()
    case .clientCa: tls.clientCa = try setting.typedValue()
    case .clientVerify: tls.clientVerify = try setting.typedValue()
    case .clientDepth: tls.clientDepth = try setting.typedValue()
    case .clientCrl: tls.clientCrl = try setting.typedValue()

    case .consulHostPort: consul.consulHostPort = try setting.typedValue()
    case .service: consul.service = try setting.typedValue()
    case .activeTag: consul.activeTag = try setting.typedValue()
    case .requireTag: consul.requireTag.append(try setting.typedValue())
    case .select: consul.select = try setting.typedValue()
    case .checkid: consul.checkid = try setting.typedValue()
    case .datacenter: consul.datacenter = try setting.typedValue()
    case .namespace: consul.namespace = try setting.typedValue()
    case .partition: consul.partition = try setting.typedValue()
    case .pollInterval: consul.pollInterval = try setting.typedValue()

    case .verifyTarget: probes.verifyTarget = true
    case .vaultAddr: probes.vaultAddr.append(try setting.typedValue())
    case .vaultSeed: probes.vaultSeed.append(try setting.typedValue())
    case .clusterId: probes.clusterId = try setting.typedValue()
    case .vaultCacert: probes.vaultCacert = try setting.typedValue()
    case .probeInterval: probes.probeInterval = try setting.typedValue()
    case .probeTimeout: probes.probeTimeout = try setting.typedValue()

    case .https: redirect.https = true
    case .ip: redirect.ip = true
    case .target: redirect.target = try setting.typedValue()
    case .targetTemplate: redirect.targetTemplate = try setting.typedValue()
    case .allowTarget: redirect.allowTarget.append(try setting.typedValue())
    case .allowDowngrade: redirect.allowDowngrade = true
    case .allowUnsafeRedirects: redirect.allowUnsafeRedirects = true

    case .passthroughListen: passthrough.passthroughListen = try setting.typedValue()
    case .passthroughProxyProtocol: passthrough.passthroughProxyProtocol = try setting.typedValue()
    case .passthroughIdleTimeout: passthrough.passthroughIdleTimeout = try setting.typedValue()

    case .hold: failover.hold = try setting.typedValue()
    case .holdMax: failover.holdMax = try setting.typedValue()
    case .staleLimit: failover.staleLimit = try setting.typedValue()
    case .healthStale: failover.healthStale = try setting.typedValue()
    case .healthGrace: failover.healthGrace = try setting.typedValue()
    case .vanishGrace: failover.vanishGrace = try setting.typedValue()
    case .stateFile: failover.stateFile = try setting.typedValue()

    case .maxConnections: limits.maxConnections = try setting.typedValue()
    case .backlog: limits.backlog = try setting.typedValue()
    case .maxConnectionsPerIp: limits.maxConnectionsPerIp = try setting.typedValue()
    case .maxHandshakesPerIp: limits.maxHandshakesPerIp = try setting.typedValue()
    case .maxRequestsPerConnection: limits.maxRequestsPerConnection = try setting.typedValue()
    case .maxRequestLine: limits.maxRequestLine = try setting.typedValue()
    case .maxHead: limits.maxHead = try setting.typedValue()
    case .maxFields: limits.maxFields = try setting.typedValue()
    case .maxBody: limits.maxBody = try setting.typedValue()

    case .proxyHeaderTimeout: timeouts.proxyHeaderTimeout = try setting.typedValue()
    case .handshakeTimeout: timeouts.handshakeTimeout = try setting.typedValue()
    case .handshakeDelayTarget: timeouts.handshakeDelayTarget = try setting.typedValue()
    case .headTimeout: timeouts.headTimeout = try setting.typedValue()
    case .bodyTimeout: timeouts.bodyTimeout = try setting.typedValue()
    case .writeTimeout: timeouts.writeTimeout = try setting.typedValue()
    case .keepAliveTimeout: timeouts.keepAliveTimeout = try setting.typedValue()
    case .lingerTimeout: timeouts.lingerTimeout = try setting.typedValue()

    case .drainDelay: shutdown.drainDelay = try setting.typedValue()
    case .closeSpread: shutdown.closeSpread = try setting.typedValue()
    case .shutdownTimeout: shutdown.shutdownTimeout = try setting.typedValue()

    case .verbose: logging.verbose += 1
    case .logDisable: logging.logDisable = true
    case .accessLog: logging.accessLog = try setting.typedValue()
    case .logPath: logging.logPath = try setting.typedValue()
    case .logFormat: logging.logFormat = try setting.typedValue()

    case .checkConfig: commands.checkConfig = true
    case .checkReplacement: commands.checkReplacement = try setting.typedValue()
    case .printTarget: commands.printTarget = true
    case .diagnose: commands.diagnose = true
    case .json: commands.json = true
    case .version: commands.version = true
    // `Command` prints the help before it needs options.
    case .help: throw .rejectedOptions
    }
  }
}

extension Setting {
  /// The value, converted to its option's type. `Settings` has already checked that it converts.
  fileprivate func typedValue<Value: OptionValue>() throws(CommandError) -> Value {
    guard let value, let typed = Value(argument: value) else { throw .rejectedOptions }
    return typed
  }
}

extension CommandError {
  /// An internal error. Its message quotes no value, since a value may be a secret.
  fileprivate static var rejectedOptions: CommandError {
    CommandError(exitCode: .usage, message: "internal error: valid options were rejected")
  }
}
