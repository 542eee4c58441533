import Configuration

/// What earlier commands have seen in the sources. Contents decide whether a source has changed since,
/// and never a file's time.
struct SourceRecords {
  var copied: Checksums
  private(set) var superseded: Checksums

  init(on host: any Host) throws(CommandError) {
    copied = try Checksums(.setup, on: host)
    superseded = try Checksums(.superseded, on: host)
  }

  /// Whether a command has already dealt with this content of a slot's source.
  func lists(_ pair: PairBytes, for slot: CertificateSlot) -> Bool {
    [copied[slot], superseded[slot]].contains(pair.checksums)
  }

  /// The source's content at the last command.
  func latest(for slot: CertificateSlot) -> PairChecksums? { superseded[slot] ?? copied[slot] }

  /// New content is a later action than any installation by hand.
  mutating func record(_ pair: PairBytes, in slot: CertificateSlot) {
    if copied[slot] == pair.checksums { return }
    copied[slot] = pair.checksums
    superseded[slot] = nil
  }

  func changes(since old: SourceRecords, in layout: Layout) -> [FileChange] {
    copied.changes(since: old.copied, in: layout)
      + superseded.changes(since: old.superseded, in: layout)
  }
}
