import TLS

/// The pairs that the service's present settings name, whether or not it runs, and which of them a
/// pair of set-up's command succeeds. A service has only one pair for each type of key.
struct PairsInUse {
  private struct Pair {
    let slot: CertificateSlot
    let chain: [UInt8]?
    let keyType: String?
  }

  private let pairs: [Pair]
  private let host: any Host

  init(of present: Invocation, on host: any Host) {
    self.host = host
    var slots = present.settings.pairs
    let areSettingsUnknown =
      !host.exists(host.layout.environmentFile) || (present.hasWrapper && slots.isEmpty)
    if areSettingsUnknown { slots += host.layout.slots.filter { !slots.contains($0) } }
    pairs = slots.map { slot in
      let chain = try? host.read(slot.chain)
      return Pair(
        slot: slot, chain: chain, keyType: chain.flatMap(CertificateFacts.ofLeaf)?.keyType)
    }
  }

  var isEmpty: Bool { pairs.isEmpty }

  func contains(_ slot: CertificateSlot) -> Bool { pairs.contains { $0.slot == slot } }

  func contains(chain: [UInt8]) -> Bool { pairs.contains { $0.chain == chain } }

  /// The chain of a pair that cannot be loaded may never have been checked or served.
  func containsIntactPair(withChain chain: [UInt8]) -> Bool {
    pairs.contains { $0.chain == chain && host.canLoad($0.slot) }
  }

  /// The chain of the other copy, if that copy is in use and this one is not.
  func neighbour(ofUnused slot: CertificateSlot) -> NamedBytes? {
    if contains(slot) { return nil }
    return host.layout.slots.first(where: contains).flatMap { host.namedBytes(at: $0.chain) }
  }

  /// The given pairs, each in the position of the pair that it is or renews. A pair's position decides
  /// which copy it overwrites.
  func ordered(_ given: [CertificateSlot]) -> [CertificateSlot] {
    guard given.count > 1 else { return given }
    let copies = host.layout.slots.map(\.chain)
    var ordered = given
    func move(_ pair: CertificateSlot, to position: Int) {
      guard position < given.count, let index = ordered.firstIndex(of: pair) else { return }
      ordered.swapAt(index, position)
    }

    for pair in given {
      guard let keyType = host.keyType(ofChainAt: pair.chain),
        let index = pairs.firstIndex(where: { $0.keyType == keyType })
      else { continue }
      move(pair, to: copies.firstIndex(of: pairs[index].slot.chain) ?? index)
    }
    // A copy that the command names must never be overwritten, so this comes last.
    for pair in given {
      if let position = copies.firstIndex(of: pair.chain) { move(pair, to: position) }
    }
    return ordered
  }

  /// The pair with the type of key that `pair` has, or else one that the run drops. Only one in the
  /// service's directory counts, since a refusal's remedy is to install the new pair over it.
  ///
  /// - Parameters:
  ///   - given: all pairs of the command.
  ///   - slot: where `pair` goes. Of several candidates, that one counts.
  func predecessor(
    of pair: CertificateSlot, among given: [CertificateSlot], in slot: CertificateSlot
  )
    -> CertificateSlot?
  {
    let replaceable = pairs.filter {
      $0.keyType != nil && $0.slot.chain.hasPrefix(host.layout.directory + "/")
    }
    let keyType = host.keyType(ofChainAt: pair.chain)
    var candidates = replaceable.filter { $0.keyType == keyType }
    if candidates.isEmpty {
      let givenTypes = given.map { host.keyType(ofChainAt: $0.chain) }
      candidates = replaceable.filter { !givenTypes.contains($0.keyType) }
    }
    return candidates.contains { $0.slot == slot } ? slot : candidates.first?.slot
  }
}
