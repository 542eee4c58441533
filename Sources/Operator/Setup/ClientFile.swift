/// The file that a variable such as `VAULT_CLIENT_CERT` or `CONSUL_CLIENT_KEY` names. The operator
/// may have set the variable for their own CLI, and not for the service. So errors say where the
/// variable came from.
struct ClientFile {
  /// Where the setup command found the variable.
  enum Origin { case environment, argument, storedCommand }

  let variable: String
  let path: String
  var origin = Origin.environment

  /// The error message for a file that the service cannot use, with how to remove the variable.
  func refusal(_ reason: String) -> String {
    let program = variable.prefix { $0 != "_" }
    let (source, remedy) =
      switch origin {
      case .environment: ("your environment", "unset it")
      case .argument: ("this command's arguments", "leave it out")
      case .storedCommand:
        (
          "this host's stored settings",
          "add `--unset \(program)_CLIENT_CERT,\(program)_CLIENT_KEY`"
        )
      }
    return "\(variable) comes from \(source); if the redirector needs no client certificate, "
      + "\(remedy). As it is, \(reason)"
  }
}

/// The certificate and key that a `_CLIENT_CERT` variable and its `_CLIENT_KEY` variable name.
struct ClientPair {
  let chain: ClientFile
  let key: ClientFile

  static func all(in environment: [String: String]) -> [ClientPair] {
    func file(_ variable: String) -> ClientFile? {
      environment[variable].map { ClientFile(variable: variable, path: $0) }
    }
    return ["CONSUL", "VAULT", "BAO"].compactMap { prefix in
      guard let chain = file(prefix + "_CLIENT_CERT"), let key = file(prefix + "_CLIENT_KEY") else {
        return nil
      }
      return ClientPair(chain: chain, key: key)
    }
  }

  /// Whether `pairs` include this chain's path and this key's path, not necessarily in one pair.
  ///
  /// - Parameter normalized: Applied to each path before the comparison.
  func isAny(of pairs: [CertificateSlot], normalized: (String) -> String = { $0 }) -> Bool {
    pairs.map(\.chain).map(normalized).contains(normalized(chain.path))
      && pairs.map(\.key).map(normalized).contains(normalized(key.path))
  }
}

extension [ClientFile] {
  /// The first file that the service cannot open. Nil if it can open all, or if no temporary unit
  /// can run to try them.
  func firstUnreadable(on host: any Host) -> ClientFile? {
    guard !isEmpty, let codes = try? host.openAsService(map(\.path)) else { return nil }
    return zip(self, codes).first { _, code in code != 0 }?.0
  }
}
