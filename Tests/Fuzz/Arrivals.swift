extension Span<UInt8> {
  /// The ends of growing prefixes, as if these bytes arrived in parts: split in two and, for short
  /// inputs, also one byte at a time.
  var arrivals: [[Int]] {
    let inTwoParts = [splitOffset, count]
    guard count <= 512 else { return [inTwoParts] }
    let byteByByte = Array(0...count)
    return [inTwoParts, byteByByte]
  }

  /// An offset up to `count` that depends on every byte (FNV-1a), so that the fuzzer can change it.
  private var splitOffset: Int {
    var hash: UInt32 = 0x811C_9DC5
    for index in indices { hash = (hash ^ UInt32(self[index])) &* 0x0100_0193 }
    return Int(hash % UInt32(count + 1))
  }
}

/// Ends the process, and with it the run, if a property does not hold.
func check(_ holds: Bool, _ property: StaticString) {
  precondition(holds, "\(property)")
}
