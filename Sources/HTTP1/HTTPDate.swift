/// A time in the form of the `Date` field (RFC 9110 §5.6.7, IMF-fixdate): always 29 bytes, always
/// GMT.
package struct HTTPDate: Sendable {
  static let bytesCount = 29

  /// The bytes of `Sun, 06 Nov 1994 08:49:37 GMT` in memory, followed by 3 bytes of 0. Four words
  /// are passed in registers, which is faster than copying 29 single bytes.
  private let words: InlineArray<4, UInt64>

  /// - Parameter text: in that form. A longer one is cut, a shorter one is filled with spaces.
  package init(_ text: String) {
    let text = Array(text.utf8) + repeatElement(UInt8(ascii: " "), count: Self.bytesCount)
    words = InlineArray { index in
      var word: UInt64 = 0
      for offset in 0..<8 where index * 8 + offset < Self.bytesCount {
        word |= UInt64(text[index * 8 + offset]) << UInt64(8 * offset)
      }
      return word.littleEndian
    }
  }

  /// Passes the `bytesCount` bytes to `body`.
  @inline(__always)
  func withBytes<Result>(_ body: (Span<UInt8>) -> Result) -> Result {
    // The words have 32 bytes, of which the first 29 are read, and any byte is a valid UInt8.
    unsafe words.span.bytes.withUnsafeBytes { raw in
      let bytes = unsafe UnsafeBufferPointer(
        start: raw.baseAddress?.assumingMemoryBound(to: UInt8.self), count: Self.bytesCount)
      return body(unsafe Span(_unsafeElements: bytes))
    }
  }
}
