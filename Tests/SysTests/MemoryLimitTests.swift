import Glibc
import Testing

@testable import Sys

/// Tests how the memory and CPU limits are read from the control groups of this process.
struct MemoryLimitTests {
  /// A new directory with these files, which are removed with this object.
  final class Folder {
    let path: String
    private var made: [(path: String, isFolder: Bool)] = []

    init(_ files: [String: String] = [:]) throws {
      var template = Array("/tmp/memory-limit-XXXXXX".utf8CString)
      // mkdtemp(3) replaces the last six characters of the array.
      try #require(unsafe mkdtemp(&template) != nil)
      path = String(
        decoding: template.dropLast().map(UInt8.init(truncatingIfNeeded:)), as: UTF8.self)
      for (name, text) in files { try add(name, text) }
    }

    func add(_ name: String, _ text: String) throws {
      var folder = path
      for part in name.split(separator: "/").dropLast() {
        folder += "/\(part)"
        if unsafe mkdir(folder, 0o700) == 0 { made.append((folder, true)) }
      }
      let descriptor = unsafe open("\(path)/\(name)", O_WRONLY | O_CREAT, 0o600)
      defer { close(descriptor) }
      let bytes = Array(text.utf8)
      // The array is readable during the call.
      try #require(unsafe write(descriptor, bytes, bytes.count) == bytes.count)
      made.append(("\(path)/\(name)", false))
    }

    /// The groups that the file `member` lists, mounted here.
    func groups(_ member: String = "member") -> ControlGroups {
      ControlGroups(membershipFile: "\(path)/\(member)", mountPoint: path)
    }

    deinit {
      for (path, isFolder) in made.reversed() {
        _ = unsafe isFolder ? rmdir(path) : unlink(path)
      }
      unsafe rmdir(path)
    }
  }

  @Test(arguments: [
    ("0::/", ["/c"]),
    ("0::/system.slice/a.service\n", ["/c/system.slice/a.service", "/c/system.slice", "/c"]),
    ("0::/a:b c", ["/c/a:b c", "/c"]),
    // The group is outside of this process's namespace, which shows only its own root.
    ("0::/../../x", ["/c"]),
    ("5:cpu,memory:/docker/1", ["/c/memory/docker/1", "/c/memory/docker", "/c/memory"]),
    ("9:name=systemd:/\n4:pids:/x\n3:memory_of_another_kind:/\n0", []),
    ("", []),
  ])
  func theCgroupAndItsAncestorsAreFound(membership: String, directories: [String]) throws {
    let folder = try Folder(["member": membership])
    let groups = ControlGroups(membershipFile: "\(folder.path)/member", mountPoint: "/c")
    #expect(groups.directories(of: "memory") == directories)
  }

  @Test(arguments: [
    ("1073741824\n", UInt64(1_073_741_824)), ("0\n", 0),
    ("9223372036854771712\n", 9_223_372_036_854_771_712),
    ("max\n", nil), ("", nil), ("-1\n", nil), ("1G\n", nil), ("99999999999999999999\n", nil),
  ])
  func onlyAPlainNumberIsALimit(text: String, bytes: UInt64?) throws {
    let folder = try Folder(["file": text])
    #expect(kernelNumbers(in: "\(folder.path)/file").first == bytes)
  }

  @Test(arguments: [
    (["a/cpu.max": "50000 100000\n"], Int?(1)), (["a/cpu.max": "200000 100000\n"], 2),
    (["a/cpu.max": "250000 100000\n"], 3), (["a/cpu.max": "max 100000\n"], nil),
    (["a/cpu.max": "800000 100000\n", "cpu.max": "100000 100000\n"], 1),
    (["a/cpu.max": "1 0\n"], nil), ([:], nil),
    (["cpu/a/cpu.cfs_quota_us": "100000\n", "cpu/a/cpu.cfs_period_us": "100000\n"], 1),
    (["cpu/a/cpu.cfs_quota_us": "-1\n", "cpu/a/cpu.cfs_period_us": "100000\n"], nil),
  ])
  func theCPUQuotaLimitsTheProcessors(files: [String: String], limit: Int?) throws {
    let folder = try Folder(files)
    try folder.add("member", "3:cpu,cpuacct:/a\n0::/a\n")
    let all = usableProcessors(groups: folder.groups("missing"))
    #expect(folder.groups().cpuLimit == limit)
    #expect(usableProcessors(groups: folder.groups()) == min(all, limit ?? all))
  }

  @Test func theLowestLimitApplies() throws {
    let groups = try Folder([
      "member": "0::/a/b\n", "a/b/memory.max": "max\n", "a/memory.max": "16777216\n",
      "memory.max": "33554432\n",
    ])
    let limit = MemoryLimit.current(groups: groups.groups())
    #expect(limit == MemoryLimit(bytes: 16_777_216, source: "\(groups.path)/a/memory.max"))
  }

  @Test func theHierarchicalLimitOfCgroupV1Applies() throws {
    let groups = try Folder([
      "member": "7:memory:/\n", "memory/memory.limit_in_bytes": "9223372036854771712\n",
      "memory/memory.stat": "cache 0\nhierarchical_memory_limit 16777216\ntotal_cache 0\n",
    ])
    #expect(MemoryLimit.current(groups: groups.groups())?.bytes == 16_777_216)
  }

  @Test func memoryHighIsALimit() throws {
    let groups = try Folder([
      "member": "0::/a/b\n", "a/b/memory.max": "33554432\n", "a/b/memory.high": "max\n",
      "a/memory.high": "16777216\n",
    ])
    let limit = MemoryLimit.current(groups: groups.groups())
    #expect(limit == MemoryLimit(bytes: 16_777_216, source: "\(groups.path)/a/memory.high"))
  }

  /// If no group has a limit, or none can be read, the machine's memory is the limit. That does not
  /// need /proc.
  @Test func physicalMemoryIsTheFallback() throws {
    let folder = try Folder(["member": "0::/a\n", "long": String(repeating: "1", count: 65_536)])
    for member in ["member", "long", "missing", ""] {
      let limit = try #require(
        MemoryLimit.current(groups: folder.groups(member)))
      #expect(limit.bytes > 64 << 20)
    }
  }
}
