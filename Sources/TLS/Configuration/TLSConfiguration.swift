/// The TLS settings of the server: the paths of its files, and its policy.
///
/// This folder turns the settings into a `TLSContext`, or into a `TLSError` if they cannot be used.
/// `TLSOptions` creates the settings. The daemon loads them through `CredentialWatch`, and
/// `--check-config` and the commands call `load`.
///
/// - *Credentials* are a pair: a certificate chain and its key.
/// - The *policy* is the TLS versions, ciphers and key exchange groups.
/// - A *context* is the loaded files and the policy, from which sessions are created.
package struct TLSConfiguration: Equatable, Sendable {
  /// The paths of a PEM certificate chain, in any order, and of its PEM key.
  package struct CredentialPaths: Equatable, Sendable {
    package var certificate: String
    package var key: String
    package let isKeyImplied: Bool

    /// - Parameter key: nil if the key is expected in the certificate's file.
    package init(certificate: String, key: String?) {
      self.certificate = certificate
      self.key = key ?? certificate
      isKeyImplied = key == nil
    }
  }

  /// At least one pair, and at most one for each type of key.
  package var credentials: [CredentialPaths]
  package var policy: TLSPolicy
  /// Nil if client certificates are not requested.
  package var clients: ClientVerification?
  /// Session ticket keys that several servers share; nil if this process generates random keys.
  package var ticketKeyPath: String?
  /// The file in which this process saves its random ticket keys for the next process; nil if they
  /// are not saved.
  package var ticketStatePath: String?
  /// The CAs of the Vault nodes. `CertificateVerdict` assumes that clients trust the roots among
  /// these CAs, as well as the system's roots. The CAs are read on demand.
  package var knownRoots: ServerAuthorities?

  package init(
    credentials: [CredentialPaths], policy: TLSPolicy = .intermediate,
    clients: ClientVerification? = nil, ticketKeyPath: String? = nil,
    ticketStatePath: String? = nil
  ) {
    self.credentials = credentials
    self.policy = policy
    self.clients = clients
    self.ticketKeyPath = ticketKeyPath
    self.ticketStatePath = ticketStatePath
  }

  /// The files to watch for changes. The ticket state file is omitted, because the daemon writes
  /// it.
  package var paths: [String] {
    let more = [clients?.authoritiesPath, clients?.revocationListsPath, ticketKeyPath]
    return credentials.flatMap { [$0.certificate, $0.key] } + more.compactMap { $0 }
  }

  /// Reads the files and creates a context. This takes milliseconds, or seconds with large CRLs, so
  /// do not call it on a worker's thread.
  ///
  /// - Parameter tickets: receives the keys of the ticket key file, but only if all other files can
  ///   be used.
  /// - Throws: the first error, with the file or the option that it is about.
  package func load(tickets: TicketKeyRing) throws(TLSError) -> TLSContext {
    try CredentialWatch(self, tickets: tickets).contexts.load()
  }

  /// Reads each file on its own, and returns all errors, whereas `load` stops at the first.
  package var fileErrors: [TLSError] {
    var errors: [TLSError] = []
    func check(_ path: String?, _ read: (String) throws(TLSError) -> Void) {
      do { if let path { try read(path) } } catch { errors.append(error) }
    }
    for path in credentials.map(\.certificate) + [clients?.authoritiesPath] {
      check(path) { (path) throws(TLSError) in _ = try PEMFile(path: path).certificates() }
    }
    for path in credentials.map(\.key) {
      check(path) { (path) throws(TLSError) in _ = try PEMFile(path: path).privateKey() }
    }
    check(clients?.revocationListsPath) { (path) throws(TLSError) in
      _ = try PEMFile(path: path, bytesMax: PEMFile.revocationListBytesMax)
    }
    check(ticketKeyPath) { (path) throws(TLSError) in _ = try TicketKeyFile(path: path) }
    return errors
  }
}

package struct ClientVerification: Equatable, Sendable {
  /// What happens to a client without a certificate. If a client sends a certificate, it must be
  /// valid in both modes.
  package enum Mode: String, CaseIterable, Sendable {
    case optional
    case required
  }

  /// The maximum size in bytes of the CAs' names. Each handshake sends all names to the client, in
  /// a message whose extensions must stay below 64 KiB together (RFC 8446 §4.3.2 and §4.2.4,
  /// RFC 5246 §7.4.4). With a larger message, OpenSSL rejects every client.
  private static let namesBytesMax = 65_000

  package var mode: Mode
  /// The file of client CAs. Each CA is a trust anchor, even if it is not a root. The CAs' names
  /// are sent to clients as a hint.
  package var authoritiesPath: String
  /// A file with a CRL from each CA that signs client certificates; nil for no revocation check.
  package var revocationListsPath: String?
  /// The maximum number of intermediates between the client's certificate and a trusted one.
  package var depth: Int

  package init(
    mode: Mode, authoritiesPath: String, revocationListsPath: String? = nil, depth: Int = 4
  ) {
    self.mode = mode
    self.authoritiesPath = authoritiesPath
    self.revocationListsPath = revocationListsPath
    self.depth = depth
  }

  /// Reads the client CAs.
  ///
  /// - Throws: `.unusable` if the CAs' names are too long for a handshake; otherwise why the file
  ///   cannot be read.
  func readAuthorities() throws(TLSError) -> (content: CertificateChain, skipped: [TLSWarning]) {
    let file = try PEMFile(path: authoritiesPath)
    let authorities = try file.certificates()
    try Self.checkNames(of: authorities, in: authoritiesPath)
    let hasCRLs = authoritiesPath == revocationListsPath
    return (authorities, file.skipped(reading: [.certificate] + (hasCRLs ? [.revocationList] : [])))
  }

  static func checkNames(of authorities: CertificateChain, in path: String) throws(TLSError) {
    let bytes = authorities.namesBytes
    if bytes <= namesBytesMax { return }
    throw .unusable(
      path: path,
      reason: "its CA names take \(bytes) bytes; a handshake has room for \(namesBytesMax)")
  }

  /// Both lists are empty if no CRL file is configured.
  func readRevocationLists(
    of authorities: CertificateChain
  ) throws(TLSError) -> (content: [RevocationList], skipped: [TLSWarning]) {
    guard let path = revocationListsPath else { return ([], []) }
    let file = try PEMFile(path: path, bytesMax: PEMFile.revocationListBytesMax)
    let skipped = path == authoritiesPath ? [] : file.skipped(reading: [.revocationList])
    return (try file.revocationLists(of: authorities), skipped)
  }
}
