/// The contents of all files of a configuration, each as it was last read successfully. A file that
/// cannot be used does not stop the others from being replaced. So whatever can be wrong with one
/// file alone must be checked while that file is read.
struct CredentialFiles {
  /// One entry for each pair of the configuration, in its order.
  var credentials: [TLSCredentials] = []
  private var authorityFile: (content: CertificateChain, skipped: [TLSWarning])?
  private var listFile: (content: [RevocationList], skipped: [TLSWarning]) = ([], [])
  var authorities: CertificateChain? { authorityFile?.content }
  var lists: [RevocationList] { listFile.content }
  private(set) var ticketKeys: TicketKeyFile?
  /// The number of files, or of pairs, that were read again.
  private(set) var readCount = 0

  /// Reads all files of `configuration`.
  ///
  /// - Parameters:
  ///   - old: supplies the old content for each file that cannot be used.
  ///   - changing: files that cannot be used now.
  ///   - errors: receives the errors of these files.
  /// - Throws: the first error, if `old` is nil.
  init(
    _ configuration: TLSConfiguration, keeping old: CredentialFiles?,
    without changing: [String] = [], _ errors: inout [TLSError]
  ) throws(TLSError) {
    func check(_ paths: String?...) throws(TLSError) {
      let path = paths.compactMap(\.self).first(where: changing.contains)
      if let path { throw .beingWritten(path: path) }
    }
    for (index, pair) in configuration.credentials.enumerated() {
      let kept = old?.credentials[index]
      credentials.append(
        try take(or: kept, &errors) { () throws(TLSError) in
          try check(pair.certificate, pair.key)
          let new = try TLSCredentials(certificatePath: pair.certificate, keyPath: pair.key)
          // Without old content, the context that is made next rejects the pair as well.
          if kept != nil { try TLSContext.check(new, under: configuration.policy) }
          return new
        })
    }
    if let clients = configuration.clients {
      let authorities = try take(or: old?.authorityFile, &errors) { () throws(TLSError) in
        try check(clients.authoritiesPath)
        return try clients.readAuthorities()
      }
      listFile = try take(or: old?.listFile, &errors) { () throws(TLSError) in
        try check(clients.revocationListsPath)
        return try clients.readRevocationLists(of: authorities.content)
      }
      authorityFile = authorities
    }
    if let path = configuration.ticketKeyPath {
      ticketKeys = try take(or: old?.ticketKeys, &errors) { () throws(TLSError) in
        try check(path)
        return try TicketKeyFile(path: path)
      }
    }
  }

  private mutating func take<Content>(
    or old: Content?, _ errors: inout [TLSError], _ read: () throws(TLSError) -> Content
  ) throws(TLSError) -> Content {
    do {
      let content = try read()
      readCount += 1
      return content
    } catch {
      guard let old else { throw error }
      errors.append(error)
      return old
    }
  }

  /// The verification of client certificates with these files; nil if clients are not asked for a
  /// certificate.
  func trust(_ configuration: TLSConfiguration) throws(TLSError) -> ClientTrust? {
    guard let clients = configuration.clients, let authorityFile else { return nil }
    return try ClientTrust(
      clients, authorityFile.content, lists, skipped: authorityFile.skipped + listFile.skipped)
  }

  /// Warnings for the client CAs of `old` whose keys were removed, and for its CRLs that were
  /// removed without a newer replacement. A file that was truncated can look complete.
  func removed(since old: CredentialFiles, _ configuration: TLSConfiguration) -> [TLSWarning] {
    guard let clients = configuration.clients else { return [] }
    let kept = authorities?.namesByKey ?? [:]
    let removedNames = (old.authorities?.namesByKey ?? [:]).filter { kept[$0.key] == nil }.values
    let removedLists = RevocationList.newest(of: old.lists).filter { one in
      !lists.contains { $0.replaces(one) }
    }
    return Set(removedNames).sorted().map {
      .clientAuthorityRemoved(path: clients.authoritiesPath, authority: $0)
    }
      + Set(removedLists.map(\.issuer)).sorted().map {
        .revocationListsRemoved(path: clients.revocationListsPath ?? "", issuer: $0)
      }
  }

  /// Creates a context with these certificates.
  func context(
    _ configuration: TLSConfiguration, clients: ClientTrustStore?, trust: ClientTrust?,
    tickets: TicketKeyRing
  ) throws(TLSError) -> TLSContext {
    try TLSContext(
      credentials: credentials, policy: configuration.policy, clients: clients, trust: trust,
      tickets: tickets, ticketWarning: ticketKeys?.permissionWarning)
  }
}
