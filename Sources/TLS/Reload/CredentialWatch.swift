import Glibc
package import Sys

/// Detects changes of the listeners' TLS files, and publishes a new `TLSContext` once they have
/// stopped changing. The files are the pairs, the client CAs, the CRLs and the ticket keys.
///
/// The watch reads the files through `CredentialFiles`, which keeps the last good content of each.
/// The daemon's `TLSReloader` owns the watch, and must use it on a single thread that is not a
/// worker's.
///
///     unchanged ──files differ──► changing ──same at the next poll──► reloaded ──► unchanged
///                                  └──differ again──┘
///
/// Files that were read but cannot be used are not tried again until they change. A file that could
/// not be read is tried again at each poll, because the cause can go away while the file stays
/// the same, as with a lack of file descriptors.
///
/// This type has no timer. Its owner calls `poll` when the kernel reports a change, again shortly
/// after each `.changing`, and from time to time in any case.
package struct CredentialWatch {
  package enum PollResult: Equatable, Sendable {
    /// No file has changed or become readable since the last attempt to load the files.
    case unchanged
    /// The files have changed since the last poll and may still be changing: poll again shortly.
    case changing
    /// The files were loaded again: they had changed, or one of them has become readable.
    case reloaded(TLSReloadResult)
  }

  private let configuration: TLSConfiguration
  /// The context for new connections; workers load it from here.
  package let contexts: Published<TLSContext>
  private let tickets: TicketKeyRing
  private let clients: ClientTrustStore?
  private var files: CredentialFiles
  /// The state of the files at the last attempt to load them, successful or not; nil for a file
  /// that was left out because it was being written. Such a file is loaded when it stops changing.
  private var attempted: [FileState?]
  private var unreadable: [String] = []
  /// The Unix time at which to retry a rejected certificate: when it becomes valid, or when the
  /// served certificate nears or reaches its expiry. Nil if no retry is planned.
  private var retryTime: Int64?
  /// The state at the last poll, if it differed from `attempted`.
  private var pending: [FileState]?
  /// How many polls in a row have found the files changed since the previous poll.
  private var unsettledPolls = 0
  /// If some files are still changing after this many polls, the other files are loaded anyway. A
  /// file that is written all the time must not block a reload.
  private static let unsettledPollsMax = 25

  /// Loads all files of `configuration` for the first time.
  ///
  /// - Throws: the first error, because there are no old files to keep.
  package init(_ configuration: TLSConfiguration, tickets: TicketKeyRing) throws(TLSError) {
    self.configuration = configuration
    self.tickets = tickets
    // Recorded before the files are read: a change in between is then found at the next poll.
    attempted = configuration.fileStates
    var errors: [TLSError] = []
    files = try CredentialFiles(configuration, keeping: nil, &errors)
    let trust = try files.trust()
    clients = trust.map { ClientTrustStore($0) }
    contexts = Published(
      try files.context(clients: clients, trust: trust, tickets: tickets))
    applyTicketKeys()
  }

  /// The last poll found files that may still be changing.
  package var isSettling: Bool { pending != nil }

  /// Whether it is time to retry a certificate that the last reload rejected or postponed.
  package var isRetryDue: Bool {
    guard let retryTime else { return false }
    return retryTime <= WallClock.now()
  }

  /// Checks the files for changes. Loads them once a change has been stable for two polls, an
  /// unreadable file has become readable, or a retry is due.
  package mutating func poll() -> PollResult {
    let now = configuration.fileStates
    if now == attempted {
      pending = nil
      unsettledPolls = 0
      return isRetryDue || unreadable.contains(where: isReadable) ? .reloaded(reload()) : .unchanged
    }
    if now != pending, unsettledPolls < Self.unsettledPollsMax {
      pending = now
      unsettledPolls += 1
      return .changing
    }
    let changing = paths(whose: now, differFrom: pending ?? now)
    let changed = Set(paths(whose: now, differFrom: attempted))
    var result = reload(without: changing)
    // If no certificate or key file has changed, report no certificate as replaced.
    let pairs = configuration.credentials.flatMap { [$0.certificate, $0.key] }
    if changed.isDisjoint(with: pairs) { result.replaced = [] }
    return .reloaded(result)
  }

  private func paths(whose states: [FileState], differFrom others: [FileState?]) -> [String] {
    states.indices.filter { states[$0] != others[$0] }.map { configuration.paths[$0] }
  }

  /// Loads the files now, even if they have not changed. This is what SIGHUP does.
  ///
  /// - Parameter changing: files that are being written, and may be incomplete.
  package mutating func reload(without changing: [String] = []) -> TLSReloadResult {
    attempted = zip(configuration.paths, configuration.fileStates).map { path, state in
      changing.contains(path) ? nil : state
    }
    pending = nil
    unsettledPolls = 0
    retryTime = nil
    // Free the replaced CRLs first. Then even rapid reloads keep at most two versions of the CRLs
    // in memory, besides the version that is being read.
    releaseRetired()
    var result = TLSReloadResult()
    do throws(TLSError) {
      var next = try CredentialFiles(
        configuration, keeping: files, without: changing, &result.errors)
      if next.readCount > 0 { try replace(with: &next, &result) }
    } catch {
      result.errors.append(error)
    }
    unreadable = result.errors.compactMap { error in
      guard case .file(let path, .unreadable) = error else { return nil }
      return path
    }
    result.warnings += contexts.load().warnings(at: WallClock.now())
    return result
  }

  /// Publishes the new client CAs and CRLs before the new context, so that a session of the new
  /// context cannot admit a revoked client under the old CRLs.
  private mutating func replace(
    with next: inout CredentialFiles, _ result: inout TLSReloadResult
  ) throws(TLSError) {
    revertRejectedCertificates(&next, &result)
    let trust = try next.trust()
    let context = try makeContext(&next, trust, &result)
    if let trust { clients?.publish(trust) }
    contexts.publish(context)
    for (old, new) in zip(files.credentials, next.credentials) where old !== new {
      result.replaced.append(.init(old: old.facts, new: new.facts))
    }
    result.warnings += next.removed(since: files)
    files = next
    result.hasNewTicketKey = applyTicketKeys()
  }

  /// Keeps the old pair if the new one is worse. New client CAs and CRLs are not compared like
  /// this, because keeping the old ones could admit a client that the new ones reject.
  private mutating func revertRejectedCertificates(
    _ next: inout CredentialFiles, _ result: inout TLSReloadResult
  ) {
    let now = WallClock.now()
    for (index, old) in files.credentials.enumerated() {
      let new = next.credentials[index]
      if new.chain.isSame(as: old.chain) { continue }
      let decision = PairDecision(new.replacement(of: old.chain), by: .reload, at: now)
      switch decision.action {
      case .install: continue
      case .wait(let start):
        result.warnings.append(.renewalWaits(path: new.certificatePath, until: start))
      case .skip, .reject: result.errors.append(.worseThanServed(decision.objections[0]))
      }
      next.credentials[index] = old
      // Plan a retry, because the decision can change: when a new certificate becomes valid, and
      // when the served certificate nears or reaches its expiry.
      var times = new.chain.facts.map(\.notBefore)
      times += [old.facts.lastSixthStart, old.facts.notAfter + 1]
      if let retryTime { times.append(retryTime) }
      retryTime = times.filter { $0 > now }.min()
    }
  }

  /// Creates the new context. If the new pairs cannot be used together, some or all of the old
  /// pairs stay in effect, so that a bad pair does not block new CRLs.
  private func makeContext(
    _ next: inout CredentialFiles, _ trust: ClientTrust?, _ result: inout TLSReloadResult
  ) throws(TLSError) -> TLSContext {
    for (index, other) in next.credentials.keyTypes.rejectedChanges(
      since: files.credentials.keyTypes)
    {
      result.errors.append(next.credentials.sameKeyTypeError(of: index, beside: other))
      next.credentials[index] = files.credentials[index]
    }
    do {
      return try next.context(clients: clients, trust: trust, tickets: tickets)
    } catch {
      result.errors.append(error)
      next.credentials = files.credentials
    }
    return try next.context(clients: clients, trust: trust, tickets: tickets)
  }

  /// Passes the file's ticket keys to the key ring. Returns true if the encrypting key has changed.
  @discardableResult
  private func applyTicketKeys() -> Bool {
    guard let keys = files.ticketKeys else { return false }
    return tickets.replace(with: keys)
  }

  /// When the ticket key file was last written, in Unix time; nil without such a file.
  package var ticketKeysModified: Int64? { files.ticketKeys?.modified }

  /// Frees replaced CAs and CRLs that no worker uses any more. Call it from time to time.
  package func releaseRetired() {
    clients?.releaseRetired()
  }
}

package struct TLSReloadResult: Equatable, Sendable {
  /// The daemon adds this text to its systemd status while the last reload has errors. The
  /// diagnosis looks for the text there.
  package static let rejectionText = "refuses changed TLS files"

  /// The server certificate of one pair before and after the reload.
  package struct Replacement: Equatable, Sendable {
    package let old: CertificateFacts
    /// The certificate that is served now; it can be the same one.
    package let new: CertificateFacts
  }

  /// One entry for each pair of certificate and key that was read again; none if only other files
  /// had changed.
  package internal(set) var replaced: [Replacement] = []
  /// Why files could not be used. The old content of each of these files stays in effect.
  package internal(set) var errors: [TLSError] = []
  /// Warnings about the files that are in effect now.
  package internal(set) var warnings: [TLSWarning] = []
  package internal(set) var hasNewTicketKey = false
}

/// The state of a file at one time. Comparing two of them finds a file that was replaced, renamed
/// or rewritten, and a changed symbolic link on the way to it.
private struct FileState: Equatable {
  private var device: UInt = 0
  private var inode: UInt = 0
  private var size = 0
  private var modified: [Int] = []
  // The time of the last status change. A change of owner or mode can make a file readable, and a
  // rewrite can keep the size and restore the modification time.
  private var changed: [Int] = []
  /// The `errno` of a file that cannot be examined; otherwise 0.
  private var error: Int32 = 0

  init(of path: String) {
    var status = stat()
    // `stat` fills the structure if it returns 0.
    guard unsafe stat(path, &status) == 0 else {
      error = errno
      return
    }
    device = UInt(status.st_dev)
    inode = UInt(status.st_ino)
    size = Int(status.st_size)
    modified = [status.st_mtim.tv_sec, status.st_mtim.tv_nsec]
    changed = [status.st_ctim.tv_sec, status.st_ctim.tv_nsec]
  }
}

/// True if the file at `path` can be read now, whether or not it can be used.
private func isReadable(_ path: String) -> Bool {
  do {
    _ = try FileContents(path: path, bytesMax: PEMFile.revocationListBytesMax)
  } catch {
    if case .unreadable = error { return false }
  }
  return true
}

extension TLSConfiguration {
  fileprivate var fileStates: [FileState] { paths.map { FileState(of: $0) } }
}
