import Sys
import TLS

extension SourceVerdict {
  /// For a source of CAs that differs from its copy.
  ///
  /// - Parameters:
  ///   - live: nil for a copy that is missing.
  ///   - now: Unix time.
  /// - Throws: why the source cannot be used.
  init(authoritiesIn reading: SourceReading, of source: Source, live: [UInt8]?, at now: Int64)
    throws(TLSError)
  {
    let replacement = try AuthorityReplacement(
      NamedBytes(name: source.paths[0], bytes: reading.content[0]), replacing: live,
      verifiesClients: source.copied == .clientAuthorities, at: now)
    // Only set-up removes a root, since it tries the nodes first.
    let lost = replacement.lostSubjects
    let cause: SourceRefusal.Cause =
      replacement.trustsNewFile ? .keptAuthorities(lost) : .lostAuthorities(lost)
    let refusal = lost.isEmpty ? nil : SourceRefusal(source, cause)
    if let content = replacement.content {
      self = .accepted(Contents(source: reading.content, copy: [content]), remainder: refusal)
    } else if let refusal {
      self = .refused(refusal)
    } else {
      self = .ignored(.covered(reading.content))
    }
  }
}

extension Host {
  /// Whoever adds a CA can pose as a node or a client. A pair is judged against the live pair, but
  /// nothing here can tell a wanted CA from another. So beside root, only the users who can already
  /// respond as a node or as Consul's agent may write such a source.
  func trustsAuthorities(from writers: FileWriters) -> Bool {
    writers.areAll { user in ["vault", "openbao", "consul"].contains { userID(of: $0) == user } }
  }

  /// Whether the service may read this file of CAs where it is. Whoever may write the service's own
  /// directory could replace a copy too.
  func trustsInPlace(_ file: Source) -> Bool {
    if let directory = resolvedPath(layout.directory),
      resolvedPath(file.paths[0])?.hasPrefix(directory + "/") == true
    {
      return true
    }
    guard let reading = try? read([file])[0].get() else { return false }
    return trustsAuthorities(from: reading.writers)
  }
}
