import Sys
package import TLS

/// TLS of an outgoing connection: how to check the server, and which certificate to present.
package struct OutboundSecurity: Hashable, Sendable {
  /// The trusted CAs, and the option that names them; nil for the system's.
  var authoritySource: AuthoritySource?
  /// The PEM file with our certificate; set together with `keyFile`.
  package var certificateFile: String?
  /// The PEM file with the certificate's private key.
  package var keyFile: String?
  /// The name to request (SNI) and to verify, if it is not the URL's host.
  package var serverName: String?
  /// False accepts any certificate. It is set only if the operator explicitly requests it.
  package var verifies = true
  /// Warnings about the files, found at startup.
  private(set) var warnings: [String] = []

  /// Verifies the server by the system's CAs, and presents no certificate.
  package init() {}

  /// Nil for the system's.
  package var authorities: ServerAuthorities? { authoritySource?.authorities }

  var readsFiles: Bool { authoritySource != nil || certificateFile != nil }

  /// Reads the files again, and says of each why a start would now fail.
  ///
  /// - Parameter usesTLS: as at the start.
  func fileErrors(usesTLS: Bool = true) -> [String] {
    var errors: [String] = []
    if let source = authoritySource {
      do { _ = try source.authorities.check(at: WallClock.now()) } catch {
        errors.append("\(source.name): \(error)")
      }
    }
    guard let certificateFile, let keyFile else { return errors }
    let pair = TLSConfiguration(credentials: [.init(certificate: certificateFile, key: keyFile)])
    let fatal = pair.fileErrors.filter { usesTLS || $0 != .encryptedKey(path: keyFile) }
    return errors + fatal.map(\.description)
  }
}

extension OutboundSecurity {
  /// Reads the Vault CLI's variables. OpenBao's name for each (`BAO_…`) comes first, and
  /// `--vault-cacert` comes before both.
  ///
  /// - Throws: an error that names the variable or the option, or a file that cannot be read or has
  ///   the wrong content.
  package static func vault(
    environment: Environment, authorityFile: String?
  ) throws(DiscoveryError) -> OutboundSecurity {
    // As for `bao`, an empty variable hides Vault's.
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
  ///   - variable: returns a variable's name for its end, which is the same for all programs:
  ///     `CLIENT_CERT`, `CLIENT_KEY` or `TLS_SERVER_NAME`.
  ///   - source: nil for the system's CAs.
  ///   - verification: off accepts any certificate. `variable` is the one that sets it.
  ///   - usesTLS: false if no address uses TLS: an encrypted key is then worth only a warning.
  /// - Throws: an error that names the variable or the option.
  init(
    _ environment: Environment, variable: (String) -> String,
    source: AuthoritySource?,
    verification: (variable: String, isOn: Bool), usesTLS: Bool = true
  ) throws(DiscoveryError) {
    self.init()
    verifies = verification.isOn
    if let source {
      let name = source.name
      if name.hasPrefix("--"), !verifies {
        throw .invalid(
          option: name, reason: "has no effect with \(verification.variable): unset one of them")
      }
      do {
        warnings = try source.authorities.check(at: WallClock.now()).map { "\(name): \($0)" }
      } catch {
        throw .credentials(options: name, error)
      }
      authoritySource = source
      if !verifies { warnings = ["\(name): has no effect with \(verification.variable)"] }
    }
    if let name = environment[variable("TLS_SERVER_NAME")] {
      guard let (host, _) = hostAndPort(name) else {
        throw .invalid(
          option: variable("TLS_SERVER_NAME"), reason: "\"\(sanitized(name))\" is not a name")
      }
      serverName = host
    }
    try setCertificate(
      environment, certificate: variable("CLIENT_CERT"), key: variable("CLIENT_KEY"),
      usesTLS: usesTLS)
  }

  /// - Parameters:
  ///   - certificate: the name of the variable with the certificate's file.
  ///   - key: the name of the variable with the private key's file.
  private mutating func setCertificate(
    _ environment: Environment, certificate: String, key: String, usesTLS: Bool
  ) throws(DiscoveryError) {
    switch (try environment.path(certificate), try environment.path(key)) {
    case (nil, nil): return
    case (.some, nil):
      throw .invalid(option: key, reason: "missing, while \(certificate) is set")
    case (nil, .some):
      throw .invalid(option: certificate, reason: "missing, while \(key) is set")
    case (.some(let certificatePath), .some(let keyPath)):
      let pair = TLSConfiguration.CredentialPaths(certificate: certificatePath, key: keyPath)
      do {
        warnings += try pair.checkForClient(at: WallClock.now()).map { "\(certificate): \($0)" }
      } catch {
        let files = [
          (variable: certificate, path: certificatePath), (variable: key, path: keyPath),
        ]
        let affected = files.filter { error.path == nil || error.path == $0.path }
        let variables = affected.map(\.variable).joined(separator: ", ")
        let failure = DiscoveryError.credentials(options: variables, error)
        switch error {
        // Somebody may be replacing the files one after the other. Both are read again for each
        // connection.
        case .keyMismatch: warnings.append(failure.message)
        case .encryptedKey where !usesTLS: warnings.append(failure.message)
        default: throw failure
        }
      }
      certificateFile = certificatePath
      keyFile = keyPath
    }
  }
}
