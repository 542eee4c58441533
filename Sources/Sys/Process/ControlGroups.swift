import CLinux

/// The control groups of this process (cgroups(7)), of version 1 or 2.
package struct ControlGroups {
  /// Lines such as `0::/path` for version 2, and `7:memory:/path` for version 1.
  private let membership: String
  private let mountPoint: String

  package init(membershipFile: String = "/proc/self/cgroup", mountPoint: String = "/sys/fs/cgroup")
  {
    membership = kernelText(in: membershipFile) ?? ""
    self.mountPoint = mountPoint
  }

  /// The directories whose limits apply: the process's own group, then each ancestor.
  func directories(of controller: Substring) -> [String] {
    membership.split(separator: "\n").flatMap { line -> [String] in
      let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
      guard fields.count == 3 else { return [] }
      let isVersion2 = fields[0] == "0" && fields[1].isEmpty
      guard isVersion2 || fields[1].split(separator: ",").contains(controller) else { return [] }
      let root = isVersion2 ? mountPoint : "\(mountPoint)/\(controller)"
      // A path with `..` leads out of the cgroup namespace, so use the namespace's root instead.
      var path = fields[2].split(separator: "/")
      if path.contains("..") { path = [] }
      return (0...path.count).reversed().map { count in
        ([root[...]] + path.prefix(count)).joined(separator: "/")
      }
    }
  }

  /// The lowest CPU quota, rounded up to whole CPUs; nil if there is none.
  var cpuLimit: Int? {
    directories(of: "cpu").compactMap { directory in
      // The quota and the period. For no quota, version 2 writes `max`, and version 1 writes -1.
      let numbers = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].flatMap { name in
        kernelNumbers(in: "\(directory)/\(name)")
      }
      guard numbers.count == 2, numbers[0] > 0, numbers[1] > 0 else { return nil }
      return Int(clamping: (numbers[0] - 1) / numbers[1] + 1)
    }.min()
  }
}

/// How many CPUs this process can keep busy: those of its affinity mask (sched_getaffinity(2)), up
/// to its cgroup's CPU quota. At least 1.
package func usableProcessors(groups: ControlGroups = .init()) -> Int {
  max(1, min(Int(clinux_processors()), groups.cpuLimit ?? .max))
}

/// The text of a file in /proc or /sys; nil if it is missing, hidden by a sandbox, or longer than
/// 64 KiB.
package func kernelText(in path: String) -> String? {
  try? FileContents(path: path, bytesMax: 64 << 10).text
}

/// The unsigned numbers in a file in /proc or /sys; empty if it cannot be read.
package func kernelNumbers(in path: String) -> [UInt64] {
  (kernelText(in: path) ?? "").split(whereSeparator: \.isWhitespace).compactMap { UInt64($0) }
}
