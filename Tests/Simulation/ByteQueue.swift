/// A queue of bytes that counts what goes in and out.
struct ByteQueue {
  private var bytes: [UInt8] = []
  private var start = 0
  /// How many bytes were ever added.
  private(set) var total = 0

  var isEmpty: Bool { start == bytes.count }
  /// How many bytes were ever removed.
  var consumed: Int { total - (bytes.count - start) }

  mutating func append(_ more: [UInt8]) {
    if start == bytes.count {
      bytes.removeAll(keepingCapacity: true)
      start = 0
    }
    bytes += more
    total += more.count
  }

  func front(_ limit: Int) -> ArraySlice<UInt8> { bytes[start...].prefix(limit) }

  mutating func drop(_ count: Int) { start += count }
}
