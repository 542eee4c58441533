import Glibc

/// What this process uses of the machine. It needs only the files of a process in /proc, which a
/// sandbox leaves there (`ProcSubset=pid` in systemd.exec(5)).
package struct ProcessUsage: Sendable {
  /// The processor time of all threads.
  package let processorTime: Duration
  /// The memory that is in use, and all that is mapped, in bytes; nil if /proc does not report it.
  package let memory: (resident: UInt64, mapped: UInt64)?
  /// The number of open descriptors; nil if /proc does not report it.
  package let descriptors: Int?
  /// How many descriptors the process may open.
  package let descriptorsMax: Int

  /// Reads it from the kernel. With many open descriptors this takes milliseconds.
  package static func current() -> ProcessUsage {
    ProcessUsage(
      processorTime: .nanoseconds(nanosecondsNow(CLOCK_PROCESS_CPUTIME_ID)),
      memory: MemoryLimit.mappedBytes().map { ($0.resident, $0.all) },
      descriptors: openDescriptors(), descriptorsMax: FileDescriptor.countMaxNow)
  }

  private static func openDescriptors() -> Int? {
    // The directory has an entry for each descriptor. `opendir` opens one itself, and there are two
    // entries for the directory and the one above it.
    guard let directory = unsafe opendir("/proc/self/fd") else { return nil }
    defer { unsafe closedir(directory) }
    var count = -3
    // Each entry is valid until the next call, and only counted.
    while unsafe readdir(directory) != nil { count += 1 }
    return max(0, count)
  }
}
