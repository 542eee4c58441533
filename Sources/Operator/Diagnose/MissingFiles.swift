import Configuration
import Sys
import TLS

/// The files that set-up has installed, that the present settings use, and that are gone. All share
/// one remedy, since a run of set-up needs every copy.
///
/// Nothing restores a copy by itself: some people delete a key to make their agent issue a new one.
struct MissingFiles {
  private var paths: [String] = []
  /// What each missing copy is to be made from.
  private var originals: [UpdateRemedy.Files] = []
  private var cautions: [String] = []
  private let update: UpdateRemedy

  init(of invocation: Invocation, on host: any Host) throws(CommandError) {
    let layout = host.layout
    let records = try SourceRecords(on: host)
    update = UpdateRemedy(on: host)
    guard update.stored != nil else {
      // Whoever has removed the command from the file manages the host by hand.
      let file = layout.environmentFile
      if records.copied.byPath[file] != nil, !host.exists(file) { paths = [file] }
      return
    }

    let settings = invocation.settings
    let sources = Source.all(in: invocation.environment, layout)
    for copied in Copied.allCases
    where copied.isRead(with: settings, invocation.environment, layout) {
      let missing = copied.paths(in: layout).filter { !host.exists($0) }
      if missing.isEmpty { continue }
      paths += missing
      addOriginal(of: copied, from: sources.first { $0.copied == copied }, records, host)
    }

    let vaults = try host.units(SystemdUnit.vaultServices).filter(\.isLoaded)
    let pauses = vaults.map { layout.pauseDropIn(ofUnit: $0.name) }
    paths += records.copied.byPath.keys.sorted().filter { path in
      let isUsed =
        layout.isPauseDropIn(path) ? pauses.contains(path) : layout.isManagedUnitFile(path)
      return isUsed && !host.exists(path)
    }
  }

  private mutating func addOriginal(
    of copied: Copied, from source: Source?, _ records: SourceRecords, _ host: any Host
  ) {
    guard let source, let reading = try? host.read([source])[0].get(), !reading.lacksKey else {
      let placeholder = UpdateRemedy.Files(askingFor: copied, in: host.layout)
      originals.append(placeholder)
      cautions.append(
        "Put your own files in place of \(placeholder.words.joined(separator: " and "))")
      return
    }
    originals.append(UpdateRemedy.Files(copied, at: source.paths))
    guard Copied.pairs.contains(copied), Self.wasRenewed(source, reading.content, records, host)
    else { return }
    cautions.append(
      "The certificate was renewed after it was copied, so its source, \(source.files), is older: "
        + "name the renewed files instead if you have them, or renew it again afterwards")
  }

  /// As far as what is left of the pair shows.
  private static func wasRenewed(
    _ source: Source, _ content: Source.Content, _ records: SourceRecords, _ host: any Host
  ) -> Bool {
    // Otherwise the source is what has changed.
    guard records.lists(content, for: source.copies) else { return false }
    let live = source.copies.map { try? host.read($0) }
    if let liveLeaf = live[0].flatMap(CertificateFacts.ofLeaf),
      let sourceLeaf = CertificateFacts.ofLeaf(in: content[0])
    {
      return live[0] != content[0] && liveLeaf.notBefore >= sourceLeaf.notBefore
    }
    if let key = live[1], key != content[1] { return true }
    // The install command leaves this record.
    return records.wasCopied(content, to: source.copies) && records.superseded[source.copies] != nil
  }

  var results: [CheckResult] {
    let remedy = ([update.instruction(naming: originals)] + cautions).joined(separator: ". ")
    return paths.map { .fail("installed_file", "\($0) is missing", remedy: remedy) }
  }
}
