import CLinux
import Glibc

/// The most memory that this process may use, and what sets that limit. It is the lowest of the
/// machine's memory, the cgroup limits, RLIMIT_AS and RLIMIT_DATA. The two resource limits count
/// even mapped memory that is never touched, so the existing mappings are subtracted from them.
package struct MemoryLimit: Equatable, Sendable {
  package let bytes: UInt64
  /// What sets the limit: `the machine's memory`, a file of a control group, or the name of a
  /// resource limit.
  package let source: String

  package init(bytes: UInt64, source: String) {
    self.bytes = bytes
    self.source = source
  }

  /// Reads the limits from the kernel; nil if it reports none.
  ///
  /// - Parameter threads: how many threads will still be started, each with its own stack.
  package static func current(threads: Int = 0, groups: ControlGroups = .init()) -> MemoryLimit? {
    var limits: [MemoryLimit] = []
    let bytes = clinux_memory_bytes()
    if bytes > 0 { limits.append(MemoryLimit(bytes: bytes, source: "the machine's memory")) }
    let mapped = mappedBytes() ?? (0, 0, 0)
    let stacks = UInt64(threads) * min(limit(RLIMIT_STACK) ?? Self.stackBytes, 1 << 40)
    for (resource, name, used) in [
      (RLIMIT_AS, "RLIMIT_AS", mapped.all), (RLIMIT_DATA, "RLIMIT_DATA", mapped.data),
    ] {
      guard let bytes = limit(resource) else { continue }
      let needed = used + stacks
      limits.append(MemoryLimit(bytes: bytes > needed ? bytes - needed : 0, source: name))
    }
    // Above memory.high the kernel throttles the process; above memory.max it kills it. For no
    // limit, version 2 writes `max`, and version 1 a number near 2^63.
    for directory in groups.directories(of: "memory") {
      for name in ["memory.max", "memory.high", "memory.limit_in_bytes"] {
        let file = "\(directory)/\(name)"
        if let bytes = kernelNumbers(in: file).first {
          limits.append(.init(bytes: bytes, source: file))
        }
      }
      // In cgroup version 1, a container cannot see its parent cgroups, such as an ECS task's. But
      // `hierarchical_memory_limit` includes their limits.
      let file = "\(directory)/memory.stat"
      let words = (kernelText(in: file) ?? "").split(whereSeparator: \.isWhitespace)
      let value = words.drop { $0 != "hierarchical_memory_limit" }.dropFirst().first
      if let bytes = value.flatMap({ UInt64($0) }) {
        limits.append(.init(bytes: bytes, source: file))
      }
    }
    return limits.min { $0.bytes < $1.bytes }
  }

  /// Limits the arenas of malloc. Call it before the first thread starts.
  ///
  /// - Parameter count: at least 1; nil for no limit. If RLIMIT_AS is set, the limit is 1
  ///   regardless, because each arena takes 64 MiB of address space even when unused.
  package static func limitArenas(to count: Int?) {
    guard let count = limit(RLIMIT_AS) == nil ? count : 1 else { return }
    clinux_limit_arenas(Int32(clamping: count))
  }

  /// Returns malloc's free memory to the system (malloc_trim(3)). The time this takes grows with
  /// the amount of free memory.
  package static func returnFreeMemory() {
    clinux_return_free_memory()
  }

  /// The memory that this process has in use, in bytes; 0 if /proc does not report it.
  package static var residentBytes: UInt64 { mappedBytes()?.resident ?? 0 }

  /// The size of a thread's stack if RLIMIT_STACK sets none (pthread_create(3)).
  private static let stackBytes: UInt64 = 2 << 20

  /// The soft limit; nil if there is none.
  private static func limit(_ resource: __rlimit_resource) -> UInt64? {
    var limit = rlimit()
    // The kernel fills the structure if it returns 0.
    guard unsafe getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0 else { return nil }
    // All bits set means RLIM_INFINITY: no limit.
    return limit.rlim_cur == rlim_t.max ? nil : UInt64(limit.rlim_cur)
  }

  /// This process's mapped, resident and data memory, in bytes; nil if /proc does not report them.
  static func mappedBytes() -> (all: UInt64, resident: UInt64, data: UInt64)? {
    // Numbers of pages: all, resident, shared, text, libraries, data with stacks (proc(5)).
    let pages = kernelNumbers(in: "/proc/self/statm")
    guard pages.count > 5 else { return nil }
    let page = UInt64(max(0, sysconf(Int32(_SC_PAGESIZE))))
    return (pages[0] * page, pages[1] * page, pages[5] * page)
  }
}
