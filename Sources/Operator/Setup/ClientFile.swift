/// A file of the client certificate for Vault or Consul. Its variable may have been meant for the
/// operator's own CLI.
struct ClientFile {
  /// Where set-up has the variable from.
  enum Origin { case environment, argument, storedCommand }

  let variable: String
  let path: String
  var origin = Origin.environment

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

/// The two files of such a certificate.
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

  /// Whether each of its files is that of one of these pairs.
  ///
  /// - Parameter normalized: applied to each path before the comparison.
  func isAny(of pairs: [CertificateSlot], normalized: (String) -> String = { $0 }) -> Bool {
    pairs.map(\.chain).map(normalized).contains(normalized(chain.path))
      && pairs.map(\.key).map(normalized).contains(normalized(key.path))
  }
}

extension [ClientFile] {
  /// Nil if the service can open them all, or if that cannot be tried.
  func firstUnreadable(on host: any Host) -> ClientFile? {
    guard !isEmpty, let codes = try? host.openAsService(map(\.path)) else { return nil }
    return zip(self, codes).first { _, code in code != 0 }?.0
  }
}
