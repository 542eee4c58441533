import FoundationEssentials

extension FileContents {
  /// Unlike the file's own bytes, neither this copy nor the texts below are wiped.
  package var copiedBytes: [UInt8] {
    // The array copies the bytes during the call.
    withBytes { unsafe $0.withUnsafeBufferPointer { unsafe Array($0) } }
  }

  /// For a file that a program writes.
  package var text: String { String(decoding: copiedBytes, as: UTF8.self) }

  /// For a file that a person saves. `cat` leaves byte order marks in the middle, too.
  package var editedText: String {
    String((utf16Text ?? text).unicodeScalars.filter { $0 != "\u{FEFF}" })
  }

  /// Nil unless the file begins with a byte order mark of UTF-16, as those of PowerShell do.
  package var utf16Text: String? {
    let start = withBytes { bytes in bytes.indices.prefix(2).map { bytes[$0] } }
    guard start == [0xFF, 0xFE] || start == [0xFE, 0xFF] else { return nil }
    return String(bytes: copiedBytes, encoding: .utf16)
  }
}
