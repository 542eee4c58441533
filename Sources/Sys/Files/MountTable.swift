/// Looks up an open file's file system type in /proc. Unlike fstatfs(2), this does not block if the
/// file system hangs.
struct MountTable {
  private var types: [Substring: Substring] = [:]

  /// The type as mount(8) prints it; nil if /proc does not report it.
  mutating func fileSystemType(of file: borrowing FileDescriptor) -> Substring? {
    let words = kernelText(in: "/proc/self/fdinfo/\(file.rawValue)")?.split(
      whereSeparator: \.isWhitespace)
    guard let id = words?.drop(while: { $0 != "mnt_id:" }).dropFirst().first else { return nil }
    // Read the table again for an unknown mount: an automount may have appeared.
    if types[id] == nil {
      let table = try? FileContents(path: "/proc/self/mountinfo", bytesMax: 4 << 20)
      types = Self.types(in: table?.text ?? "")
    }
    return types[id]
  }

  /// Maps each mount ID to its file system type. The type follows the lone `-` that ends the
  /// optional fields (proc_pid_mountinfo(5)).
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
