/// The type of key of each of a service's pairs; nil where it is unknown. A context has one slot for
/// each type, and a second pair would replace the first without an error.
package struct KeyTypes {
  private let types: [String?]

  package init(_ types: [String?]) { self.types = types }

  /// Two pairs that have one type, by their indices.
  var conflict: (first: Int, second: Int)? {
    for (second, type) in types.enumerated() where type != nil {
      if let first = types[..<second].firstIndex(of: type) { return (first, second) }
    }
    return nil
  }

  /// The pairs that must stay as they are in `current`, each with the pair whose type it would have.
  package func rejectedChanges(since current: KeyTypes) -> [(index: Int, other: Int)] {
    guard let (first, second) = conflict else { return [] }
    let changes = [(index: second, other: first), (index: first, other: second)]
    guard let rejected = changes.first(where: { types[$0.index] != current.types[$0.index] }) else {
      return []
    }
    var rest = types
    rest[rejected.index] = current.types[rejected.index]
    return [rejected] + KeyTypes(rest).rejectedChanges(since: current)
  }
}

extension [TLSCredentials] {
  var keyTypes: KeyTypes { KeyTypes(map(\.facts.keyType)) }

  func sameKeyTypeError(of index: Int, beside other: Int) -> TLSError {
    .sameKeyType(
      firstPath: self[other].keyPath, secondPath: self[index].keyPath, key: self[index].facts.key)
  }
}
