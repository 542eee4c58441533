import COpenSSL
import Glibc
import Sys

/// The settings that all TLS connections share: certificates, policy and resumption. Immutable
/// after `init`.
///
/// `@unchecked` is safe because nothing is set on the `SSL_CTX` after `init`. OpenSSL counts its
/// references atomically, and locks its own state when several threads create sessions at the same
/// time.
@safe
package final class TLSContext: @unchecked Sendable {
  // This object owns one reference until `deinit`, so every use of it here is safe.
  private let context: OpaquePointer
  private let credentials: [TLSCredentials]
  /// Nil if client certificates are not requested.
  let clients: ClientTrustStore?
  private let ticketWarning: TLSWarning?
  private let policy: TLSPolicy
  /// The ticket keys, retained for the ticket callback.
  private let tickets: TicketKeyRing
  /// The key exchange groups in effect, in OpenSSL's notation.
  private let groups: String

  /// - Parameters:
  ///   - credentials: at least one, and at most one for each type of key.
  ///   - clients: verifies client certificates, and can outlive this context.
  ///   - trust: the client CAs and CRLs that `clients` will hold when this context is used.
  ///   - tickets: the ticket keys, which can outlive this context.
  /// - Throws: an error that names the unusable file or option.
  init(
    credentials: [TLSCredentials], policy: TLSPolicy, clients: ClientTrustStore?,
    trust: ClientTrust?, tickets: TicketKeyRing, ticketWarning: TLSWarning?
  ) throws(TLSError) {
    precondition(!credentials.isEmpty, "a server needs a certificate")
    startOpenSSL()
    ERR_clear_error()
    guard let context = unsafe SSL_CTX_new(TLS_server_method()) else { throw .fromErrorQueue() }
    do {
      try unsafe configure(context)
      groups = try unsafe policy.install(in: context)
      try unsafe Self.install(credentials, in: context)
      if let trust { try unsafe ClientVerifier.install(trust, in: context) }
      try unsafe setSessionIDContext(context, credentials, policy, trust)
      try unsafe tickets.install(in: context)
    } catch {
      // No other code has a pointer to the context.
      unsafe SSL_CTX_free(context)
      throw error
    }
    unsafe self.context = context
    self.credentials = credentials
    self.clients = clients
    self.ticketWarning = ticketWarning
    self.policy = policy
    self.tickets = tickets
  }

  deinit {
    unsafe SSL_CTX_free(context)
  }

  /// Creates an OpenSSL session, which the caller owns; nil if out of memory.
  func makeSession() -> OpaquePointer? {
    unsafe SSL_new(context)
  }

  /// Checks whether OpenSSL accepts a pair under `policy`. Conflicts with other pairs are not
  /// checked.
  ///
  /// - Throws: why the pair is too weak or unusable, or `.policy` or `.weakPolicy` if the policy
  ///   itself cannot be used.
  static func check(_ pair: TLSCredentials, under policy: TLSPolicy) throws(TLSError) {
    guard let context = unsafe SSL_CTX_new(TLS_server_method()) else { throw .fromErrorQueue() }
    // No other code has a pointer to the context.
    defer { unsafe SSL_CTX_free(context) }
    _ = try unsafe policy.install(in: context)
    try unsafe pair.install(in: context)
  }

  static func install(
    _ credentials: [TLSCredentials], in context: OpaquePointer
  ) throws(TLSError) {
    if let (first, second) = credentials.keyTypes.conflict {
      throw credentials.sameKeyTypeError(of: second, beside: first)
    }
    for one in credentials { try unsafe one.install(in: context) }
  }
}

extension TLSPolicy {
  package var isUsable: Bool {
    startOpenSSL()
    guard let context = unsafe SSL_CTX_new(TLS_server_method()) else { return false }
    // No other code has a pointer to the context.
    defer { unsafe SSL_CTX_free(context) }
    return unsafe (try? install(in: context)) != nil
  }
}

// MARK: - Diagnostics

extension TLSContext {
  package var facts: [CertificateFacts] { credentials.map(\.facts) }

  package var expiring: [Expiring] {
    credentials.flatMap { $0.expiring(at: WallClock.now()) } + (clients?.load().expiring ?? [])
  }

  /// Why clients reject this context's certificates at `now`, in Unix time.
  package func rejections(at now: Int64) -> [CertificateVerdict.Rejection] {
    credentials.flatMap { $0.verdict(at: now).rejections }
  }

  /// Treats each of this context's pairs as a renewal of the chain in the file `path`, for
  /// `PairDecision` to judge. If that file is missing or unusable, each result's `current` is nil.
  ///
  /// - Throws: if the file exists but cannot be read.
  package func replacements(of path: String, isClientCertificate: Bool) throws(TLSError)
    -> [Replacement]
  {
    var previous: CertificateChain?
    do {
      previous = try PEMFile(path: path).certificates().withLeafFirst
    } catch {
      // access(2) only reads the C string, which lives for the call.
      let isMissing = unsafe access(path, F_OK) != 0 && errno == ENOENT
      if error.isFileUnreadable, !isMissing { throw error }
    }
    return credentials.map { pair in
      var replacement = pair.replacement(of: previous)
      replacement.isClientCertificate = isClientCertificate
      return replacement
    }
  }

  /// Warnings about files and options that have a problem but are still usable. `now` is Unix time.
  package func warnings(at now: Int64) -> [TLSWarning] {
    var warnings = credentials.flatMap { $0.warnings(at: now) } + policy.unknownCiphers
    if policy.overridesHostMinimum { warnings.append(.hostMinimumOverridden) }
    let weak = policy.minimumVersion == .tls13 ? [] : cipherNames { !$0.isInMozillasPolicy }
    if !weak.isEmpty { warnings.append(.weakCiphers(names: weak)) }
    if policy.minimumVersion == .tls12, !hasCipherForKeys { warnings.append(.noCipherForKeys) }
    if policy.groups != nil {
      let hasTLS12 = policy.minimumVersion == .tls12 && hasCipherForKeys
      let versions: [TLSVersion] = hasTLS12 ? [.tls12, .tls13] : [.tls13]
      warnings += versions.filter { trial.negotiatedGroup(upTo: $0) == nil }.map {
        .noCommonGroup($0)
      }
    } else if hasUncommonSettings, trial.negotiatedGroup(upTo: .tls13) == nil {
      warnings.append(.noCompatibleClient)
    }
    warnings += clients?.load().warnings(at: now) ?? []
    if let ticketWarning { warnings.append(ticketWarning) }
    return warnings
  }

  /// The settings in effect, one line each: versions, ciphers, groups, certificates and client
  /// verification.
  package func describe() -> [String] {
    let versions = TLSVersion.allCases.filter { version in
      unsafe version >= policy.minimumVersion
        && copenssl_is_version_disabled(context, version.rawValue) == 0
    }
    var lines = ["versions: " + versions.map { "TLS \($0.label)" }.joined(separator: ", ")]
    lines.append(
      "TLS 1.3 cipher suites: " + cipherNames { $0.isTLS13 }.joined(separator: ", "))
    if policy.minimumVersion == .tls12 {
      lines.append("TLS 1.2 ciphers: " + cipherNames { !$0.isTLS13 }.joined(separator: ", "))
    }
    lines.append("groups: " + groups.split { $0 == ":" || $0 == "/" }.joined(separator: ", "))
    lines.append("a modern client gets: \(trial.negotiatedGroup(upTo: .tls13) ?? "no connection")")
    for one in credentials {
      lines.append(
        "certificate: \(one.facts.key), \(one.facts.subject), serial \(one.facts.serial), "
          + "valid until \(WallClock.text(one.facts.notAfter))")
    }
    lines.append("client certificates: \(clients?.load().description ?? "not asked for")")
    return lines
  }

  private var trial: TrialHandshake { TrialHandshake(credentials: credentials, policy: policy) }

  /// Whether ordinary clients might be unable to connect: AES-128-GCM is off in TLS 1.3, or no key
  /// is RSA or P-256. `warnings` checks this first, to avoid the cost of a `TrialHandshake` at each
  /// start.
  private var hasUncommonSettings: Bool {
    !policy.cipherSuites.split(separator: ":").contains("TLS_AES_128_GCM_SHA256")
      || !facts.contains { $0.key.hasPrefix("RSA") || $0.key.hasSuffix("P-256") }
  }

  private var hasCipherForKeys: Bool {
    unsafe Cipher.all(in: context).contains { cipher in
      !cipher.isTLS13 && credentials.contains { cipher.isForRSA == $0.facts.key.hasPrefix("RSA") }
    }
  }

  private func cipherNames(where isIncluded: (Cipher) -> Bool) -> [String] {
    unsafe Cipher.all(in: context).filter(isIncluded).map(\.name)
  }
}

// MARK: - Setting up

/// Sets the options that are the same for every policy.
///
/// - No compression (CRIME), no renegotiation, no early data (a PUT must not be replayable), no
///   session cache.
/// - A missing close_notify counts as the end of the stream, because HTTP itself shows where a
///   request ends.
/// - Decrypted data is wiped from the record buffers, and an idle session frees them.
/// - OpenSSL reads ahead, so that one `recv` fetches a whole record.
/// - A certificate chain is sent as configured, and not built again for each handshake.
/// - `SSL_read` keeps reading past records without application data, within the limits of
///   `SocketBIO`.
private func configure(_ context: OpaquePointer) throws(TLSError) {
  unsafe copenssl_set_behaviour(context)
  unsafe copenssl_reject_compressed_certificates(context)
  unsafe copenssl_set_peer_certificate_bytes(context, CertificateMessage.clientBytesMax)
  // Issue one ticket per handshake: that is enough for a returning client, and a second would
  // double the cost. Limit sent records to 4 KiB, which keeps OpenSSL's send buffers small and
  // still fits a certificate chain or eight redirects.
  guard unsafe SSL_CTX_set_num_tickets(context, 1) == 1,
    unsafe SSL_CTX_set_max_early_data(context, 0) == 1,
    unsafe copenssl_set_send_bytes(context, 4096) == 1
  else { throw .fromErrorQueue() }
  unsafe SSL_CTX_set_alpn_select_cb(context, copenssl_select_http11, nil)
  unsafe FirstRecord.install(in: context)
  unsafe TLSContext.limitClientHellos(of: context)
}

/// Sets OpenSSL's *session ID context*. A ticket resumes a session only if this value is the same
/// as when the ticket was issued. The value is a hash of:
///
/// - The client CAs and the policy, so that a client cannot avoid new settings by resuming.
/// - The server's names. A resuming client sees no certificate. If the hash lacked the names, the
///   client could resume at another service that has the same ticket keys, and not notice
///   (RFC 8446 §4.6.1).
private func setSessionIDContext(
  _ context: OpaquePointer, _ credentials: [TLSCredentials], _ policy: TLSPolicy,
  _ clients: ClientTrust?
) throws(TLSError) {
  let names = Set(credentials.flatMap(\.chain.serviceNames)).sorted().joined(separator: ",")
  let text = Array("\(names)\n\(policy.identity)".utf8) + (clients?.sessionIdentity ?? [])
  let identity = sha256(text.span)
  // OpenSSL copies the identity, which may have up to 32 bytes.
  guard !identity.isEmpty,
    unsafe SSL_CTX_set_session_id_context(context, identity, UInt32(identity.count)) == 1
  else { throw .fromErrorQueue() }
}
