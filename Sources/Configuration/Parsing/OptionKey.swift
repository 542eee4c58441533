/// Names an option in code, so that a typo does not compile. Each case has the name of the option's
/// property in `Options`.
package enum OptionKey: String, CaseIterable, CustomStringConvertible, Sendable {
  // ListenerOptions
  case port, bind, workers, proxyProtocol, proxyProtocolFrom, admin, adminAllowRemote
  case healthListen
  // TLSOptions
  case certPath, keyPath, tlsPolicy, tlsMin, tlsCiphers, tlsCiphersuites, tlsGroups, certWatch
  case ticketKeyFile, ticketKeyState, clientCa, clientVerify, clientDepth, clientCrl
  // ConsulOptions
  case consulHostPort, service, activeTag, requireTag, select, checkid, datacenter, namespace
  case partition, pollInterval
  // ProbeOptions
  case verifyTarget, vaultAddr, vaultSeed, clusterId, vaultCacert, probeInterval, probeTimeout
  // RedirectOptions
  case https, ip, target, targetTemplate, allowTarget, allowDowngrade, allowUnsafeRedirects
  // PassthroughOptions
  case passthroughListen, passthroughProxyProtocol, passthroughIdleTimeout
  // FailoverOptions
  case hold, holdMax, staleLimit, healthStale, healthGrace, vanishGrace, stateFile
  // LimitOptions
  case maxConnections, backlog, maxConnectionsPerIp, maxHandshakesPerIp
  case maxRequestsPerConnection, maxRequestLine, maxHead, maxFields, maxBody
  // TimeoutOptions
  case proxyHeaderTimeout, handshakeTimeout, handshakeDelayTarget, headTimeout, bodyTimeout
  case writeTimeout, keepAliveTimeout, lingerTimeout
  // ShutdownOptions
  case drainDelay, closeSpread, shutdownTimeout
  // LogOptions
  case verbose, logDisable, accessLog, logPath, logFormat
  // CommandOptions
  case checkConfig, checkReplacement, printTarget, diagnose, json, version, help

  /// `--max-head` for `maxHead`.
  package var name: String { Self.names[self] ?? "CONSUL_HOST_PORT" }

  /// The long names. They are built from bytes, since Unicode's tables are slow to load at startup.
  private static let names = Dictionary(
    uniqueKeysWithValues: allCases.filter { $0 != .consulHostPort }.map { key in
      let bytes = key.rawValue.utf8.flatMap { byte in
        (0x41...0x5A).contains(byte) ? [UInt8(ascii: "-"), byte | 0x20] : [byte]
      }
      return (key, "--" + String(decoding: bytes, as: UTF8.self))
    })

  /// - Parameter name: a long name with its dashes.
  package init?(named name: String) {
    guard let key = FlagSpec.all[name]?.key else { return nil }
    self = key
  }

  /// - Parameter word: a flag's name or its letter, or `CONSUL_HOST_PORT`.
  package init?(withoutDashes word: String) {
    let byName = Self.allCases.first { $0.name == "--" + word || $0.name == word }
    let byLetter = FlagSpec.letters.first { "\($0.key)" == word }?.value
    guard let key = byName ?? byLetter else { return nil }
    self = key
  }

  package var description: String { name }

  var flag: FlagSpec { FlagSpec.all[name] ?? .consulAddress }

  package var variable: String? { self == .consulHostPort ? nil : flag.variable }

  package var isList: Bool { flag.isList }
}
