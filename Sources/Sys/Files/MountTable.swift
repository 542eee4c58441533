/// Tells the file system of an open file from /proc alone. Unlike fstatfs(2), that never waits for the
/// file system.
struct MountTable {
  private var types: [Substring: Substring] = [:]

  /// As mount(8) prints it; nil without /proc.
  mutating func fileSystemType(of file: borrowing FileDescriptor) -> Substring? {
    let words = kernelText(in: "/proc/self/fdinfo/\(file.rawValue)")?.split(
      whereSeparator: \.isWhitespace)
    guard let id = words?.drop(while: { $0 != "mnt_id:" }).dropFirst().first else { return nil }
    // An automount may have appeared since the last reading.
    if types[id] == nil {
      let table = try? FileContents(path: "/proc/self/mountinfo", bytesMax: 4 << 20)
      types = Self.types(in: table?.text ?? "")
    }
    return types[id]
  }

  /// By mount ID. In proc_pid_mountinfo(5), a lone `-` ends the optional fields, and the type follows.
  static func types(in mountInfo: String) -> [Substring: Substring] {
    var types: [Substring: Substring] = [:]
    for line in mountInfo.split(separator: "\n") {
      let fields = line.split(separator: " ")
      guard let id = fields.first else { continue }
      types[id] = fields.drop { $0 != "-" }.dropFirst().first
    }
    return types
  }
}
