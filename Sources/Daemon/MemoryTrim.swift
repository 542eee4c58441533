import Sys

/// Decides when to return memory that malloc would keep to the system: after a quarter of the
/// connections have closed, and whenever the process has grown by a quarter. Each worker's arena
/// keeps its own peak, and each worker may have had every connection slot.
struct MemoryTrim {
  /// Below these, there is too little to return. The handshakes of `connectionsMin` must take less
  /// than `growthMin`, or a burst that was sampled half-way would satisfy neither rule.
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
