extension UInt8 {
  /// True for a `tchar` (RFC 9110 §5.6.2): letters, digits and ``!#$%&'*+-.^_`|~``.
  @inline(__always)
  var isTokenByte: Bool {
    // One bit for each byte of 0x00...0x3F, and one for each byte of 0x40...0x7F.
    let low: UInt64 = 0x03FF_6CFA_0000_0000
    let high: UInt64 = 0x57FF_FFFF_C7FF_FFFE
    return isLetter || self < 0x80 && ((self < 0x40 ? low : high) &>> UInt64(self)) & 1 == 1
  }

  /// True for letters, digits and `!$%&'()*+,-.:;=[]_~`.
  @inline(__always)
  var isHostByte: Bool {
    switch Unicode.Scalar(self) {
    case "!", "$"...".", "0"...";", "=", "[", "]", "_", "~": true
    default: isLetter
    }
  }

  /// True for a control byte that is forbidden in a head: all but HTAB (RFC 9110 §5.5).
  @inline(__always)
  var isForbiddenControl: Bool { (self < 0x20 && self != UInt8(ascii: "\t")) || self == 0x7F }

  /// True for optional white space (OWS): a space or a horizontal tab (RFC 9110 §5.6.3).
  @inline(__always)
  var isWhitespace: Bool { self == UInt8(ascii: " ") || self == UInt8(ascii: "\t") }

  @inline(__always)
  var isDigit: Bool { self &- UInt8(ascii: "0") < 10 }

  @inline(__always)
  var isLetter: Bool { (self | 0x20) &- UInt8(ascii: "a") < 26 }

  @inline(__always)
  var hexadecimalValue: UInt8? {
    if isDigit { return self &- UInt8(ascii: "0") }
    let letter = (self | 0x20) &- UInt8(ascii: "a")
    return letter < 6 ? letter &+ 10 : nil
  }

  @inline(__always)
  package var lowercased: UInt8 { self &- UInt8(ascii: "A") < 26 ? self | 0x20 : self }
}

/// Tests eight bytes at once. In a result, the highest bit of a byte is set if that byte passes.
extension UInt64 {
  @inline(__always)
  fileprivate static func eight(_ byte: UInt8) -> UInt64 { 0x0101_0101_0101_0101 &* UInt64(byte) }

  /// Tests for bytes from `first` to `last`, which must be ASCII. Only the low seven bits of each
  /// byte are added, so a carry stops at the byte's high bit and never reaches the next byte.
  @inline(__always)
  private func bytes(_ first: Unicode.Scalar, _ last: Unicode.Scalar) -> UInt64 {
    let low = self & .eight(0x7F)
    let fromFirst = low &+ .eight(0x80 - UInt8(ascii: first))
    let aboveLast = low &+ .eight(0x7F - UInt8(ascii: last))
    return fromFirst & ~aboveLast & ~self
  }

  /// Tests for letters, `-` and `.`, which are most of the bytes in field names and host names.
  @inline(__always)
  var nameBytes: UInt64 { (self | .eight(0x20)).bytes("a", "z") | bytes("-", ".") }

  /// Tests for visible ASCII above `#`, except `?`. That covers most bytes of a request target.
  @inline(__always)
  fileprivate var targetBytes: UInt64 { bytes("$", ">") | bytes("@", "~") }

  /// Tests for any byte that is not a control byte.
  @inline(__always)
  fileprivate var valueBytes: UInt64 { bytes(" ", "~") | self }
}

extension Span<UInt8> {
  /// Skips the bytes from `start` that pass `test`, eight at a time. Returns the offset of the
  /// first byte that fails, or stops early when fewer than eight bytes are left.
  @inline(__always)
  func skip(from start: Int, _ test: (UInt64) -> UInt64) -> Int {
    var index = start
    while index &+ 8 <= count {
      // The loop condition proves that these 8 bytes are in the span, and every bit pattern is a
      // valid number.
      let word = unsafe bytes.unsafeLoadUnaligned(fromUncheckedByteOffset: index, as: UInt64.self)
      let failed = ~test(UInt64(littleEndian: word)) & .eight(0x80)
      if failed != 0 { return index &+ failed.trailingZeroBitCount / 8 }
      index &+= 8
    }
    return index
  }

  /// The offset of the first byte at or after `start` that is not a token byte, or the end.
  @inline(__always)
  func endOfToken(from start: Int) -> Int {
    var index = skip(from: start, \.nameBytes)
    while index < count, self[index].isTokenByte { index &+= 1 }
    return index
  }

  /// The offset of the first control byte other than HTAB, searching from `start`; `count` if there
  /// is none. Only such a byte ends a field value (RFC 9110 §5.5).
  @inline(__always)
  func endOfFieldValue(from start: Int) -> Int {
    var index = skip(from: start, \.valueBytes)
    while index < count, !self[index].isForbiddenControl { index &+= 1 }
    return index
  }

  /// True if `range` is empty, or has only bytes that can occur in a host and port (RFC 3986
  /// §3.2.2).
  ///
  /// Like Vault's HTTP server, this does not check the structure, because real clients send an
  /// empty host, or an IPv6 address with a zone or without brackets. The value never reaches a
  /// response.
  @inline(__always)
  func isHost(_ range: Range<Int>) -> Bool {
    var index = skip(from: range.lowerBound, \.nameBytes)
    while index < range.upperBound, self[index].isHostByte { index &+= 1 }
    return index >= range.upperBound
  }

  /// The offset of the first `?`, `#` or byte outside 0x21…0x7E, searching from `start`; `count` if
  /// there is none.
  @inline(__always)
  func endOfTargetPart(from start: Int) -> Int {
    var index = skip(from: start, \.targetBytes)
    while index < count {
      let byte = self[index]
      if byte &- 0x21 > 0x7E - 0x21 || byte == UInt8(ascii: "?") || byte == UInt8(ascii: "#") {
        break
      }
      index &+= 1
    }
    return index
  }

  func trimmingWhitespace(_ range: Range<Int>) -> Range<Int> {
    var lower = range.lowerBound
    var upper = range.upperBound
    while lower < upper, self[lower].isWhitespace { lower &+= 1 }
    while lower < upper, self[upper &- 1].isWhitespace { upper &-= 1 }
    return lower..<upper
  }

  @inline(__always)
  package func matches(_ range: Range<Int>, _ literal: StaticString) -> Bool {
    guard range.count == literal.utf8CodeUnitCount else { return false }
    for index in 0..<range.count {
      // A StaticString of several bytes points to constant memory. Its length was compared above.
      let expected = unsafe literal.utf8Start[index]
      guard self[range.lowerBound &+ index] == expected else { return false }
    }
    return true
  }

  package func hasPrefix(_ range: Range<Int>, _ literal: StaticString) -> Bool {
    matches(range.prefix(literal.utf8CodeUnitCount), literal)
  }

  @inline(__always)
  package func hasSuffix(_ range: Range<Int>, _ literal: StaticString) -> Bool {
    matches(range.suffix(literal.utf8CodeUnitCount), literal)
  }

  /// `literal` must be in lower case.
  func matchesIgnoringCase(_ range: Range<Int>, _ literal: StaticString) -> Bool {
    guard range.count == literal.utf8CodeUnitCount else { return false }
    for index in 0..<range.count {
      // A StaticString of several bytes points to constant memory. Its length was compared above.
      let expected = unsafe literal.utf8Start[index]
      guard self[range.lowerBound &+ index].lowercased == expected else { return false }
    }
    return true
  }

  /// Removes the next element from a comma-separated list and returns it without white space around
  /// it. An element can be empty (RFC 9110 §5.6.1). Returns nil at the end of the list.
  func nextListElement(_ rest: inout Range<Int>?) -> Range<Int>? {
    guard let list = rest else { return nil }
    var comma = list.lowerBound
    while comma < list.upperBound, self[comma] != UInt8(ascii: ",") { comma &+= 1 }
    rest = comma < list.upperBound ? (comma &+ 1)..<list.upperBound : nil
    return trimmingWhitespace(list.lowerBound..<comma)
  }
}
