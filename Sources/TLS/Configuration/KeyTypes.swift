/// The key type of each of a service's pairs; nil where it is unknown. The types must differ: an
/// OpenSSL context holds one pair per key type, and a second pair would silently replace the first.
package struct KeyTypes {
  private let types: [String?]

  package init(_ types: [String?]) { self.types = types }

  /// The indices of two pairs with the same key type; nil if there are none.
  var conflict: (first: Int, second: Int)? {
    for (second, type) in types.enumerated() where type != nil {
      if let first = types[..<second].firstIndex(of: type) { return (first, second) }
    }
    return nil
  }

  /// Finds the pairs whose key type has changed since `current`, and now equals another pair's
  /// type. `index` is the changed pair, which must be rejected, and `other` is the pair that it
  /// conflicts with.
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
