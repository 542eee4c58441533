import Glibc

/// The descriptors and files of this process.
enum Descriptors {
  /// How many descriptors are open; -1 if that cannot be read.
  static func count() -> Int {
    guard let directory = unsafe opendir("/proc/self/fd") else { return -1 }
    var entries = 0
    while unsafe readdir(directory) != nil { entries += 1 }
    unsafe closedir(directory)
    // Does not count `.`, `..` and the descriptor of the directory itself.
    return entries - 3
  }

  /// The names of the files in a directory, without hidden ones.
  static func names(in directory: String) -> [String] {
    guard let stream = unsafe opendir(directory) else { return [] }
    defer { unsafe closedir(stream) }
    var names: [String] = []
    while let entry = unsafe readdir(stream) {
      // The kernel ends each name with NUL inside its field.
      let name = unsafe withUnsafeBytes(of: entry.pointee.d_name) { bytes in
        unsafe String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
      }
      if !name.hasPrefix(".") { names.append(name) }
    }
    return names
  }

  /// Reads up to 64 KiB of a file.
  static func contents(of path: String) -> [UInt8] {
    // open(2) reads the path during the call only.
    let descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return [] }
    defer { close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: 65_536)
    // read(2) writes at most as many bytes as the array has.
    let count = unsafe read(descriptor, &bytes, bytes.count)
    return Array(bytes.prefix(max(0, count)))
  }

  /// Prevents the process from opening more descriptors, until `restoreLimit`.
  static func exhaust() {
    let lowest = dup(0)
    guard lowest >= 0 else { return }
    close(lowest)
    setLimit(rlim_t(lowest))
  }

  /// Ends `exhaust`.
  static func restoreLimit() { setLimit(hardLimit) }

  private static let hardLimit: rlim_t = {
    var limit = rlimit()
    // getrlimit(2) fills the structure.
    _ = unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    return limit.rlim_max
  }()

  private static func setLimit(_ soft: rlim_t) {
    var limit = rlimit(rlim_cur: soft, rlim_max: hardLimit)
    // setrlimit(2) reads the structure during the call only.
    _ = unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
  }
}
