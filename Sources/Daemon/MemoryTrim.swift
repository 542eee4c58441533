import Sys

/// Decides when to make malloc return free memory to the system: after a quarter of the connections
/// have closed, and whenever the process has grown by a quarter. Otherwise each worker's arena
/// stays at its peak size, and each worker may at some time have held all connections.
struct MemoryTrim {
  /// The fewest closed connections, and the least growth, that cause a trim. Below these, there is
  /// too little memory to return. `connectionsMin` handshakes must use less memory than
  /// `growthMin`. Otherwise the part of a burst that follows a trim could miss both thresholds, and
  /// malloc would keep its memory.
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
