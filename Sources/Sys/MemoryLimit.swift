import CLinux
import Glibc

/// The most memory that this process may use, and what sets that limit. It is the lowest of the
/// machine's memory, the limits of the process's control groups, and what RLIMIT_AS and RLIMIT_DATA
/// leave. Those two count mapped memory, most of which is never touched.
package struct MemoryLimit: Equatable, Sendable {
  /// The limit in bytes.
  package let bytes: UInt64
  /// What sets the limit: `the machine's memory`, a file of a control group, or the name of a
  /// resource limit.
  package let source: String

  /// A limit in bytes, and what sets it.
  package init(bytes: UInt64, source: String) {
    self.bytes = bytes
    self.source = source
  }

  /// Reads the limits from the kernel.
  ///
  /// - Parameters:
  ///   - threads: how many threads will still be started, each with its own stack.
  ///   - membership: the file that lists the control groups of this process (cgroups(7)).
  ///   - hierarchy: where control groups are mounted.
  /// - Returns: nil where no limit is known, which happens on no Linux.
  package static func current(
    threads: Int = 0, membership: String = "/proc/self/cgroup", hierarchy: String = "/sys/fs/cgroup"
  ) -> MemoryLimit? {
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
    for file in limitFiles(shortText(membership) ?? "", hierarchy: hierarchy) {
      if let bytes = shortText(file).flatMap(limit(of:)) {
        limits.append(MemoryLimit(bytes: bytes, source: file))
      }
    }
    return limits.min { $0.bytes < $1.bytes }
  }

  /// Limits the arenas of malloc. Call it before the first thread starts.
  ///
  /// - Parameter count: at least 1; nil for no limit. Where RLIMIT_AS limits the address space,
  ///   there is only one: each maps 64 MiB, touched or not, which would leave too little.
  package static func limitArenas(to count: Int?) {
    guard let count = limit(RLIMIT_AS) == nil ? count : 1 else { return }
    clinux_limit_arenas(Int32(clamping: count))
  }

  /// Gives memory that malloc has free back to the system (malloc_trim(3)). It costs the more, the
  /// more there is.
  package static func returnFreeMemory() {
    clinux_return_free_memory()
  }

  /// The memory that this process has in use, in bytes; 0 where /proc does not tell.
  package static var residentBytes: UInt64 { mappedBytes()?.resident ?? 0 }

  /// The size of a thread's stack where RLIMIT_STACK sets none (pthread_create(3)).
  private static let stackBytes: UInt64 = 2 << 20

  /// The soft limit; nil where there is none.
  private static func limit(_ resource: __rlimit_resource) -> UInt64? {
    var limit = rlimit()
    // The kernel fills the structure where it returns 0.
    guard unsafe getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0 else { return nil }
    // All bits set means RLIM_INFINITY: no limit.
    return limit.rlim_cur == rlim_t.max ? nil : UInt64(limit.rlim_cur)
  }

  /// The memory of this process now, in bytes: all that is mapped, what of that is in use, and what
  /// of that is data; nil where /proc does not tell.
  static func mappedBytes() -> (all: UInt64, resident: UInt64, data: UInt64)? {
    // Numbers of pages: all, resident, shared, text, libraries, data with stacks (proc(5)).
    let pages = (shortText("/proc/self/statm") ?? "").split(whereSeparator: \.isWhitespace)
      .map { UInt64($0) ?? 0 }
    guard pages.count > 5 else { return nil }
    let page = UInt64(max(0, sysconf(Int32(_SC_PAGESIZE))))
    return (pages[0] * page, pages[1] * page, pages[5] * page)
  }

  /// The files with the memory limits for a process: that of its own control group, and those of
  /// all groups above it.
  ///
  /// - Parameter membership: the lines of /proc/self/cgroup: `0::/path` for version 2,
  ///   `7:memory:/path` for version 1.
  package static func limitFiles(_ membership: String, hierarchy: String) -> [String] {
    var files: [String] = []
    for line in membership.split(separator: "\n") {
      let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard parts.count == 3 else { continue }
      let root: String
      let name: String
      if parts[0] == "0", parts[1].isEmpty {
        (root, name) = (hierarchy, "memory.max")
      } else if parts[1].split(separator: ",").contains("memory") {
        (root, name) = (hierarchy + "/memory", "memory.limit_in_bytes")
      } else {
        continue
      }
      // A path with `..` leads out of the namespace to a group that is not visible here. The root
      // group is.
      var path = parts[2].split(separator: "/")
      if path.contains("..") { path = [] }
      for count in stride(from: path.count, through: 0, by: -1) {
        files.append(([root[...]] + path.prefix(count) + [name[...]]).joined(separator: "/"))
      }
    }
    return files
  }

  /// The number in such a file; nil for `max` or any other text. For no limit, version 1 writes a
  /// number near 2^63, which is more than any machine has.
  package static func limit(of text: String) -> UInt64? {
    UInt64(text.prefix { $0 != "\n" })
  }

  /// Reads a short file of the kernel, which does not tell its size; nil where it cannot be read or
  /// is longer than 64 KiB.
  static func shortText(_ path: String) -> String? {
    // A file that is missing, or that a sandbox hides, sets no limit.
    try? FileContents(path: path, bytesMax: 64 << 10).withBytes { bytes in
      String(decoding: bytes.indices.map { bytes[$0] }, as: UTF8.self)
    }
  }
}
