import Sys

/// The files from which set-up has copied the pair of a slot. The environment file has their paths.
struct PairSource: Equatable {
  /// By slot. They lack the prefix `VAULT_REDIRECTOR_`, with which a rollback would fail to start.
  private static let names = ["REDIRECTOR_", "REDIRECTOR_OTHER_"].map { prefix in
    (chain: prefix + "CERT_SOURCE", key: prefix + "KEY_SOURCE")
  }
  static let variableNames = names.flatMap { [$0.chain, $0.key] }

  /// Absolute, and with their links.
  let chain: String
  let key: String
  let slot: CertificateSlot
  private let number: Int

  init(chain: String, key: String, of slot: CertificateSlot, _ layout: Layout) {
    self.chain = chain
    self.key = key
    self.slot = slot
    number = layout.slots.firstIndex(of: slot) ?? 0
  }

  /// Nil if these variables give that slot no source.
  init?(of slot: CertificateSlot, in environment: [String: String], _ layout: Layout) {
    guard let number = layout.slots.firstIndex(where: { $0.files == slot.files }),
      let chain = environment[Self.names[number].chain], chain.hasPrefix("/"),
      let key = environment[Self.names[number].key], key.hasPrefix("/")
    else { return nil }
    self.init(chain: chain, key: key, of: layout.slots[number], layout)
  }

  static func all(in environment: [String: String], _ layout: Layout) -> [PairSource] {
    layout.slots.compactMap { PairSource(of: $0, in: environment, layout) }
  }

  var variables: [EnvironmentFile.Variable] {
    let comment = "Each start and reload installs a renewal of these files as \(slot.chain)."
    return [
      EnvironmentFile.Variable(name: Self.names[number].chain, value: chain, comment: comment),
      EnvironmentFile.Variable(name: Self.names[number].key, value: key),
    ]
  }

  /// For messages.
  var files: String { chain == key ? redacted(chain) : "\(redacted(chain)) and \(redacted(key))" }
}

struct PairBytes: Equatable {
  let chain: [UInt8]
  let key: [UInt8]

  var checksums: PairChecksums { PairChecksums(chain: chain.checksum, key: key.checksum) }
}
