package import Sys

/// How many connections the process has file descriptors and memory for.
///
/// Each connection is budgeted at its worst case, because an attacker's connections are not
/// typical. With the default limits that is 208 KiB, 224 KiB with `--client-ca`, or 492 KiB with a
/// passthrough port. The `connection_limit` event says which resource has set the limit.
package struct ConnectionBudget: Equatable, Sendable {
  /// A lack of memory does not lower the limit below this. A host with so little memory could not
  /// run the program anyway.
  private static let connectionsMin = 64
  /// The least memory reserved for the program, a large Consul response, and what malloc keeps.
  private static let reservedBytesMin: UInt64 = 64 << 20

  package let connections: Int
  /// What set the limit: `--max-connections`, `RLIMIT_NOFILE`, or the `source` of the memory limit.
  package let source: String
  /// The most memory that one connection can take.
  package let bytesEach: Int
  /// How many such connections fit into memory; nil if the memory limit is unknown.
  package let byMemory: Int?
  private let memoryBytes: UInt64?

  /// Sets the connection limit to `requested` or, if that is nil, to what both descriptors and
  /// memory allow. An eighth of the memory, and at least 64 MiB, is reserved for the rest of the
  /// program.
  ///
  /// - Parameters:
  ///   - descriptors: how many the process has left for connections; at least 1.
  ///   - requested: `--max-connections`, at most `descriptors`.
  package init(descriptors: Int, memory: MemoryLimit?, bytesEach: Int, requested: Int?) {
    let byMemory = memory.map { memory in
      let reserved = min(memory.bytes, max(Self.reservedBytesMin, memory.bytes / 8))
      return Int(clamping: (memory.bytes - reserved) / UInt64(bytesEach))
    }
    self.bytesEach = bytesEach
    self.byMemory = byMemory
    memoryBytes = memory?.bytes
    if let requested {
      connections = requested
      source = "--max-connections"
    } else if let memory, let byMemory, max(Self.connectionsMin, byMemory) < descriptors {
      connections = max(Self.connectionsMin, byMemory)
      source = memory.source
    } else {
      connections = descriptors
      source = "RLIMIT_NOFILE"
    }
  }

  /// How many arenas malloc may have; nil if each thread may have its own.
  ///
  /// An arena keeps its peak memory until it is trimmed, and any worker may at some time use all
  /// connection slots. With an arena for each worker, those peaks could add up to more than a small
  /// container's memory limit, if the host has many CPUs.
  package func arenasMax(workers: Int) -> Int? {
    guard workers > 3, let memoryBytes else { return nil }
    let arenas = max(2, Int(memoryBytes >> 28))
    return arenas < workers ? arenas : nil
  }

  package var exceedsMemory: Bool { byMemory.map { connections > $0 } ?? false }
}
