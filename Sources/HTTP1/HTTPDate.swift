/// The value of a `Date` field (RFC 9110 §5.6.7).
package struct HTTPDate: Sendable {
  let bytes: [UInt8]

  /// - Parameter text: as in `Sun, 06 Nov 1994 08:49:37 GMT`.
  package init(_ text: String) {
    bytes = Array(text.utf8)
  }
}
