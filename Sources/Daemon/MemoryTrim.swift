import Sys

/// Decides when to trim, that is, to make malloc return free memory to the system. A trim is due
/// when the number of connections has fallen by a quarter, or the process has grown by a quarter.
///
/// Without trims, each worker's malloc arena stays at its peak size. Each worker may at some time
/// have had all the connections, so every arena can end up large enough for all of them.
struct MemoryTrim {
  /// The smallest fall in connections, and the smallest growth in bytes, that cause a trim. Smaller
  /// changes leave too little memory to return.
  ///
  /// After a burst's last trim, almost `connectionsMin` connections can close without causing
  /// another trim, and malloc keeps their memory. To keep that amount small, `connectionsMin`
  /// handshakes must need less memory than `growthMin`.
  private static let connectionsMin = 64
  private static let growthMin: UInt64 = 8 << 20

  private var peakConnections = 0
  private var lowestResident = UInt64.max

  /// Call it once a second.
  mutating func trimIfDue(connections: Int) {
    guard isDue(connections: connections, residentBytes: MemoryLimit.residentBytes) else { return }
    MemoryLimit.returnFreeMemory()
    didTrim(connections: connections, residentBytes: MemoryLimit.residentBytes)
  }

  mutating func isDue(connections: Int, residentBytes: UInt64) -> Bool {
    peakConnections = max(peakConnections, connections)
    lowestResident = min(lowestResident, residentBytes)
    return peakConnections - connections >= max(Self.connectionsMin, peakConnections / 4)
      || residentBytes - lowestResident >= max(Self.growthMin, lowestResident / 4)
  }

  mutating func didTrim(connections: Int, residentBytes: UInt64) {
    peakConnections = connections
    lowestResident = residentBytes
  }
}
