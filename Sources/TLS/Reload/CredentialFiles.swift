/// The last good content of each file of a configuration.
///
/// If a file is unusable, `init` keeps its old content, and still replaces the other files. So
/// every check of a single file must run in `init`. A check that failed later could discard the
/// whole reload, including the good files.
struct CredentialFiles {
  private let configuration: TLSConfiguration
  /// One entry for each pair of the configuration, in its order.
  var credentials: [TLSCredentials] = []
  private var authorityFile: (content: CertificateChain, skipped: [TLSWarning])?
  private var crlFile: (content: [RevocationList], skipped: [TLSWarning]) = ([], [])
  var authorities: CertificateChain? { authorityFile?.content }
  var crls: [RevocationList] { crlFile.content }
  private(set) var ticketKeys: TicketKeyFile?
  /// How many files were read successfully. A pair counts as one.
  private(set) var readCount = 0

  /// - Parameters:
  ///   - old: supplies the old content for each file that cannot be used.
  ///   - changing: files that are being written, and so count as unusable.
  ///   - errors: receives the error of each unusable file.
  /// - Throws: the first error, if `old` is nil.
  init(
    _ configuration: TLSConfiguration, keeping old: CredentialFiles?,
    without changing: [String] = [], _ errors: inout [TLSError]
  ) throws(TLSError) {
    self.configuration = configuration
    func check(_ paths: String?...) throws(TLSError) {
      let path = paths.compactMap(\.self).first(where: changing.contains)
      if let path { throw .beingWritten(path: path) }
    }
    for (index, pair) in configuration.credentials.enumerated() {
      let kept = old?.credentials[index]
      credentials.append(
        try read(or: kept, &errors) { () throws(TLSError) in
          try check(pair.certificate, pair.key)
          let new = try TLSCredentials(
            certificatePath: pair.certificate, keyPath: pair.key, replacing: kept,
            roots: KnownRoots(authorities: configuration.knownRoots))
          // If the TLS policy rejects the new pair, throw, so that the old pair is kept. The first
          // load has no old pair, and leaves this check to `TLSContext.init`.
          if kept != nil { try TLSContext.check(new, under: configuration.policy) }
          return new
        })
    }
    if let clients = configuration.clients {
      let authorities = try read(or: old?.authorityFile, &errors) { () throws(TLSError) in
        try check(clients.authoritiesPath)
        return try clients.readAuthorities()
      }
      crlFile = try read(or: old?.crlFile, &errors) { () throws(TLSError) in
        try check(clients.revocationListsPath)
        return try clients.readRevocationLists(of: authorities.content)
      }
      authorityFile = authorities
    }
    if let path = configuration.ticketKeyPath {
      ticketKeys = try read(or: old?.ticketKeys, &errors) { () throws(TLSError) in
        try check(path)
        return try TicketKeyFile(path: path)
      }
    }
  }

  private mutating func read<Content>(
    or old: Content?, _ errors: inout [TLSError], _ body: () throws(TLSError) -> Content
  ) throws(TLSError) -> Content {
    do {
      let content = try body()
      readCount += 1
      return content
    } catch {
      guard let old else { throw error }
      errors.append(error)
      return old
    }
  }

  /// Nil if client certificates are not requested.
  func trust() throws(TLSError) -> ClientTrust? {
    guard let clients = configuration.clients, let authorityFile else { return nil }
    return try ClientTrust(
      clients, authorityFile.content, crls, skipped: authorityFile.skipped + crlFile.skipped)
  }

  /// Warns of each client CA and CRL of `old` that the new files lack. CAs are compared by key, and
  /// a CRL that a newer CRL replaces does not count. The removal may be an accident: a file that is
  /// truncated between two PEM blocks still loads.
  func removed(since old: CredentialFiles) -> [TLSWarning] {
    guard let clients = configuration.clients else { return [] }
    let kept = authorities?.namesByKey ?? [:]
    let removedNames = (old.authorities?.namesByKey ?? [:]).filter { kept[$0.key] == nil }.values
    let removedCRLs = RevocationList.newest(of: old.crls).filter { one in
      !crls.contains { $0.replaces(one) }
    }
    return Set(removedNames).sorted().map {
      .clientAuthorityRemoved(path: clients.authoritiesPath, authority: $0)
    }
      + Set(removedCRLs.map(\.issuer)).sorted().map {
        .revocationListsRemoved(path: clients.revocationListsPath ?? "", issuer: $0)
      }
  }

  func context(
    clients: ClientTrustStore?, trust: ClientTrust?, tickets: TicketKeyRing
  ) throws(TLSError) -> TLSContext {
    try TLSContext(
      credentials: credentials, policy: configuration.policy, clients: clients, trust: trust,
      tickets: tickets, ticketWarning: ticketKeys?.permissionWarning)
  }
}
