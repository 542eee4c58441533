/// A new file of CAs, beside the file that is live.
package struct AuthorityReplacement {
  /// The subjects of the live file's certificates that have not expired, and that the new file lacks.
  package let lostSubjects: [String]

  /// - Parameters:
  ///   - live: nil if there is no such file. One that is unusable counts as none.
  ///   - verifiesClients: the CAs are those of `--client-ca`.
  ///   - now: Unix time.
  /// - Throws: why the new file cannot be used.
  package init(_ new: NamedBytes, replacing live: [UInt8]?, verifiesClients: Bool, at now: Int64)
    throws(TLSError)
  {
    let authorities = try PEMFile(new).certificates()
    if verifiesClients { try ClientVerification.checkNames(of: authorities, in: new.name) }
    let liveFile = try? PEMFile(NamedBytes(name: "", bytes: live ?? []))
    let old = (try? liveFile?.certificates(skipsMisplaced: true))?.certificates ?? []
    let lost = old.filter { one in
      one.facts.notAfter >= now && !authorities.certificates.contains(where: one.isSame)
    }
    lostSubjects = lost.map(\.facts.subject)
  }
}
