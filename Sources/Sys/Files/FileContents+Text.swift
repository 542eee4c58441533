import Glibc

extension FileContents {
  /// The file as text; see `withText`. A `String` cannot be wiped.
  package var text: String {
    withText { text in String(decoding: text.indices.map { text[$0] }, as: UTF8.self) }
  }

  /// Lets `body` read the file as UTF-8, in memory that is wiped afterwards.
  ///
  /// UTF-16 is decoded, CRLF and a lone CR become LF, and byte order marks are dropped, also those
  /// that `cat` leaves in the middle. Bytes that are not valid UTF-8 stay as they are.
  package func withText<Result, Failure: Error>(
    _ body: (Span<UInt8>) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    if isPlainText { return try withBytes(body) }
    // Two bytes of UTF-16 become at most three of UTF-8, and so does an odd last byte.
    let storage = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: count + count / 2 + 3)
    var length = 0
    // The storage is owned by this call, and initialized up to `length`.
    defer {
      if let start = storage.baseAddress { unsafe explicit_bzero(start, storage.count) }
      unsafe storage.deallocate()
    }
    var previous: UInt8 = 0
    forEachUTF8Byte { byte in
      defer { previous = byte }
      if byte == 0x0A, previous == 0x0D { return }
      // `length` is within the capacity, as computed above.
      if byte == 0xBF, previous == 0xBB, length >= 2, unsafe storage[length - 2] == 0xEF {
        length -= 2
      } else {
        unsafe storage.initializeElement(at: length, to: byte == 0x0D ? 0x0A : byte)
        length += 1
      }
    }
    // The span covers initialized bytes only, and does not outlive the storage.
    let text = unsafe UnsafeBufferPointer(rebasing: storage[..<length])
    return try body(unsafe Span(_unsafeElements: text))
  }

  /// True if there is nothing to decode, which spares a CRL of 64 MiB the copy.
  private var isPlainText: Bool {
    withBytes { bytes in
      // memchr(3) reads within the span. Its result is only compared with null.
      unsafe bytes.withUnsafeBytes { buffer in
        guard let start = buffer.baseAddress else { return true }
        return [0, 0x0D, 0xEF, 0xFF].allSatisfy { unsafe memchr(start, $0, buffer.count) == nil }
      }
    }
  }

  private func forEachUTF8Byte(_ emit: (UInt8) -> Void) {
    withBytes { bytes in
      // UTF-16 begins with a byte order mark, or else with an ASCII character, half of which is 0.
      let start = bytes.count < 2 ? (1, 1) : (Int(bytes[0]), Int(bytes[1]))
      let high: Int
      switch start {
      case (0xFF, 0xFE), (1..<0x80, 0): high = 1
      case (0xFE, 0xFF), (0, 1..<0x80): high = 0
      default:
        for index in bytes.indices { emit(bytes[index]) }
        return
      }
      var index = 0
      let units = AnyIterator<UInt16> {
        guard index + 1 < self.count else { return nil }
        defer { index += 2 }
        return self.withBytes { UInt16($0[index + high]) << 8 | UInt16($0[index + 1 - high]) }
      }
      _ = transcode(units, from: UTF16.self, to: UTF8.self, stoppingOnError: false, into: emit)
      if bytes.count % 2 == 1 { "\u{FFFD}".utf8.forEach(emit) }
    }
  }
}
