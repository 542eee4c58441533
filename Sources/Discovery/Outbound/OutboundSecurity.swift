import Sys
package import TLS

/// TLS of an outgoing connection: how to check the server, and which certificate to present.
package struct OutboundSecurity: Hashable, Sendable {
  /// The trusted CAs and our client certificate. All copies of this struct share the last good
  /// content of those files.
  var credentials = OutboundCredentials()
  /// The option or variable that names the CAs; nil if the system's CAs are used.
  private var authorityOption: String?
  /// The variables that name our certificate and its key, in that order.
  private var clientVariables: [String] = []
  /// The name to request (SNI) and to verify, if it is not the URL's host.
  package var serverName: String?
  /// Whether to verify the server's certificate. The daemon skips verification only if the operator
  /// asks for that.
  package var verifies = true
  /// Warnings about the files, found at startup.
  private(set) var warnings: [String] = []

  /// Verifies the server by the system's CAs, and presents no certificate.
  package init() {}

  /// The trusted CAs; nil means the system's CAs.
  package var authorities: ServerAuthorities? { credentials.authorities }

  /// The trusted CA that expires last. After that date, no server can be verified. The CA that
  /// signed a server's certificate may expire earlier, but the files do not show which CA that is.
  /// Nil with the system's CAs, or without verification.
  var expiringAuthority: Expiring? {
    let last = credentials.trustedAuthorities.max { $0.notAfter < $1.notAfter }
    guard verifies, let authorityOption, let last else { return nil }
    return .serverAuthority(option: authorityOption, path: authorities?.path, last)
  }

  /// Our certificate and its chain, as connections present them.
  var expiringClient: [Expiring] {
    guard let certificateFile else { return [] }
    return credentials.presentedChain.map { .certificate(.outbound, path: certificateFile, $0) }
  }

  var certificateFile: String? { credentials.client?.certificate }

  var readsFiles: Bool { authorities != nil || certificateFile != nil }

  /// Reads the CA and client certificate files, and keeps usable content for new connections. It is
  /// called at startup and periodically.
  ///
  /// - Parameter usesTLS: false if no address uses TLS. An encrypted key then does not prevent a
  ///   start.
  func checkFiles(usesTLS: Bool = true) -> (warnings: [String], faults: [FileFault]) {
    let now = WallClock.now()
    var warnings: [String] = []
    var faults: [FileFault] = []
    func add(
      _ findings: OutboundCredentials.Findings, inUse: [CertificateFacts],
      of options: (TLSError?) -> String
    ) {
      warnings += findings.warnings.map { "\(options(nil)): \($0)" }
      for error in findings.errors + findings.lesserErrors {
        var failsStart = findings.errors.contains(error)
        if case .encryptedKey = error, !usesTLS { failsStart = false }
        let cause = DiscoveryError.credentials(options: options(error), error)
        faults.append(FileFault(cause, failsStart: failsStart, hasEarlierContent: !inUse.isEmpty))
      }
    }
    if let authorityOption {
      let findings = credentials.checkAuthorities(at: now)
      add(findings, inUse: credentials.trustedAuthorities) { _ in authorityOption }
      if !verifies { warnings = [] }
    }
    if let client = credentials.client {
      let findings = credentials.checkClient(at: now)
      add(findings, inUse: credentials.presentedChain) { error in
        guard let error else { return clientVariables[0] }
        let files = zip(clientVariables, [client.certificate, client.key])
        let affected = files.filter { _, path in error.path == nil || error.path == path }
        return affected.map(\.0).joined(separator: ", ")
      }
    }
    return (warnings, faults)
  }
}

extension OutboundSecurity {
  /// Reads the Vault CLI's variables. OpenBao's name for each (`BAO_…`) takes precedence, and
  /// `--vault-cacert` overrides all CA variables.
  ///
  /// - Throws: an error that names the variable or the option, or a file that cannot be read or has
  ///   the wrong content.
  package static func vault(
    environment: Environment, authorityFile: String?
  ) throws(DiscoveryError) -> OutboundSecurity {
    // As in the `bao` CLI, even an empty `BAO_SKIP_VERIFY` overrides `VAULT_SKIP_VERIFY`.
    let skip = environment.has("BAO_SKIP_VERIFY") ? "BAO_SKIP_VERIFY" : "VAULT_SKIP_VERIFY"
    do {
      let skipsVerification = try environment.flag(skip) ?? false
      var security = try OutboundSecurity(
        environment, variable: environment.vaultVariable,
        source: try .vault(environment, file: authorityFile),
        verification: (skip, isOn: !skipsVerification))
      if environment[skip] == nil, (try? environment.flag("VAULT_SKIP_VERIFY")) == true {
        security.warnings.append("VAULT_SKIP_VERIFY: has no effect beside the empty \(skip)")
      }
      return security
    } catch {
      throw environment.explained(error)
    }
  }

  /// Reads the variables, and checks the files that they name. libcurl would report errors only
  /// when it first connects.
  ///
  /// - Parameters:
  ///   - variable: returns the full name of a variable, given its suffix: `CLIENT_CERT`,
  ///     `CLIENT_KEY` or `TLS_SERVER_NAME`.
  ///   - source: the option that names the CAs; nil for the system's CAs.
  ///   - verification: whether to verify the server's certificate, and the variable that sets this.
  ///   - usesTLS: false if no address uses TLS: an encrypted key then causes only a warning.
  /// - Throws: an error that names the variable or the option.
  init(
    _ environment: Environment, variable: (String) -> String,
    source: AuthoritySource?,
    verification: (variable: String, isOn: Bool), usesTLS: Bool = true
  ) throws(DiscoveryError) {
    self.init()
    verifies = verification.isOn
    if let name = source?.name, !verifies {
      guard !name.hasPrefix("--") else {
        throw .invalid(
          option: name, reason: "has no effect with \(verification.variable): unset one of them")
      }
      warnings = ["\(name): has no effect with \(verification.variable)"]
    }
    if let name = environment[variable("TLS_SERVER_NAME")] {
      guard let (host, _) = hostAndPort(name) else {
        throw .invalid(
          option: variable("TLS_SERVER_NAME"), reason: "\"\(sanitized(name))\" is not a name")
      }
      serverName = host
    }
    authorityOption = source?.name
    clientVariables = [variable("CLIENT_CERT"), variable("CLIENT_KEY")]
    credentials = OutboundCredentials(
      authorities: source?.authorities,
      client: try Self.clientFiles(
        in: environment, certificate: clientVariables[0], key: clientVariables[1]))

    let checked = checkFiles(usesTLS: usesTLS)
    if let fault = checked.faults.first(where: \.failsStart) { throw fault.error }
    warnings += checked.warnings + checked.faults.map(\.error.message)
  }

  /// - Parameters:
  ///   - certificate: the name of the variable with the certificate's file.
  ///   - key: the name of the variable with the private key's file.
  private static func clientFiles(in environment: Environment, certificate: String, key: String)
    throws(DiscoveryError) -> TLSConfiguration.CredentialPaths?
  {
    switch (try environment.path(certificate), try environment.path(key)) {
    case (nil, nil): return nil
    case (.some, nil):
      throw .invalid(option: key, reason: "missing, while \(certificate) is set")
    case (nil, .some):
      throw .invalid(option: certificate, reason: "missing, while \(key) is set")
    case (.some(let certificatePath), .some(let keyPath)):
      return TLSConfiguration.CredentialPaths(certificate: certificatePath, key: keyPath)
    }
  }
}
