import FoundationEssentials

extension FileContents {
  /// A copy of the bytes. Unlike the original, this copy and the strings below are not wiped.
  package var copiedBytes: [UInt8] {
    // The array copies the bytes during the call.
    withBytes { unsafe $0.withUnsafeBufferPointer { unsafe Array($0) } }
  }

  /// The bytes decoded as UTF-8. Use it for a file that a program writes.
  package var text: String { String(decoding: copiedBytes, as: UTF8.self) }

  /// The text of a file that a person may have edited, decoded from UTF-8 or UTF-16. Every byte
  /// order mark is removed, because joining files with `cat` leaves marks in the middle.
  package var editedText: String {
    String((utf16Text ?? text).unicodeScalars.filter { $0 != "\u{FEFF}" })
  }

  /// The text of a UTF-16 file, as PowerShell writes; nil without a UTF-16 byte order mark.
  package var utf16Text: String? {
    let start = withBytes { bytes in bytes.indices.prefix(2).map { bytes[$0] } }
    guard start == [0xFF, 0xFE] || start == [0xFE, 0xFF] else { return nil }
    return String(bytes: copiedBytes, encoding: .utf16)
  }
}
