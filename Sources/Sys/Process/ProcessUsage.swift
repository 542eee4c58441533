import Glibc

/// This process's resource usage. It needs only the per-process files in /proc, which remain in a
/// sandbox (`ProcSubset=pid` in systemd.exec(5)).
package struct ProcessUsage: Sendable {
  /// The processor time of all threads.
  package let processorTime: Duration
  /// In bytes; nil if /proc does not report it.
  package let memory: (resident: UInt64, mapped: UInt64)?
  /// The number of open descriptors; nil if /proc does not report it.
  package let descriptors: Int?
  package let descriptorsMax: Int

  /// Reads the usage from the kernel. With many open descriptors this takes milliseconds.
  package static func current() -> ProcessUsage {
    ProcessUsage(
      processorTime: .nanoseconds(nanosecondsNow(CLOCK_PROCESS_CPUTIME_ID)),
      memory: MemoryLimit.mappedBytes().map { ($0.resident, $0.all) },
      descriptors: openDescriptors(), descriptorsMax: FileDescriptor.countMaxNow)
  }

  private static func openDescriptors() -> Int? {
    // Start at -3, to leave out `.`, `..` and the descriptor that `opendir` itself opens.
    guard let directory = unsafe opendir("/proc/self/fd") else { return nil }
    defer { unsafe closedir(directory) }
    var count = -3
    // Each entry is valid until the next call, and only counted.
    while unsafe readdir(directory) != nil { count += 1 }
    return max(0, count)
  }
}
