extension [CertificateSlot] {
  /// These pairs, each in the position of the present pair that it is or renews. A pair's position
  /// decides which copy it overwrites, and a service has only one pair for each type of key.
  func ordered(like present: [CertificateSlot], on host: any Host) -> [CertificateSlot] {
    guard count > 1 else { return self }
    let copies = host.layout.slots.map(\.chain)
    var ordered = self
    func move(_ pair: CertificateSlot, to position: Int) {
      guard position < count, let index = ordered.firstIndex(of: pair) else { return }
      ordered.swapAt(index, position)
    }

    let presentTypes = present.map { host.keyType(ofChainAt: $0.chain) }
    for pair in self {
      guard let keyType = host.keyType(ofChainAt: pair.chain),
        let index = presentTypes.firstIndex(of: keyType)
      else { continue }
      move(pair, to: copies.firstIndex(of: present[index].chain) ?? index)
    }
    // A copy that the command names must never be overwritten, so this comes last.
    for pair in self {
      if let position = copies.firstIndex(of: pair.chain) { move(pair, to: position) }
    }
    return ordered
  }
}
