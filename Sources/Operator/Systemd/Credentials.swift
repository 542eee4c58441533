import Configuration

/// The files that `LoadCredential=` copies for the service. `systemctl show` cannot print that
/// setting, so they come from the unit's text.
struct Credentials {
  private static let root = "/run/credentials/"
  /// Where the service finds the copies.
  static let directory = root + SystemdUnit.service

  private enum Source {
    /// A directory stands for the files in and below it, each as `NAME_PATH` with `_` for `/`.
    case plain(path: String)
    /// It is encrypted, or in one of systemd's credential stores.
    case other
  }

  /// By the credential's name.
  private var sources: [String: Source] = [:]
  private let host: any Host

  /// A copy of the unit has a directory of its own, which its `%d` gives.
  static func isCopy(_ path: String) -> Bool { path.hasPrefix(root) }

  init(on host: any Host) throws(CommandError) {
    self.host = host
    let service =
      try host.unit(SystemdUnit.service) ?? SystemdUnit(properties: ["Id": [SystemdUnit.service]])
    for path in service.words("FragmentPath") + host.dropIns(of: service) {
      for assignment in UnitFile(try host.text(path) ?? "").assignments { apply(assignment) }
    }
  }

  /// Both settings fill one table, in which the later line wins.
  private mutating func apply(_ assignment: UnitFile.Assignment) {
    let isPlain = assignment.key == "LoadCredential"
    guard isPlain || assignment.key == "LoadCredentialEncrypted" else { return }
    let value = UnitFile.expandingServiceName(in: assignment.value)
    if value.isEmpty {
      sources = [:]
      return
    }
    let name = value.prefix { $0 != ":" }
    let path = String(value.dropFirst(name.count + 1))
    sources[String(name)] = isPlain && path.hasPrefix("/") ? .plain(path: path) : .other
  }

  /// Nil if the unit does not name a plain file for that copy, or if that cannot be known.
  func source(of copy: String) -> String? {
    let name = fileName(of: copy)
    if let source = sources[name] {
      guard case .plain(let path) = source else { return nil }
      return path
    }
    var newFile: String?
    for prefix in sources.keys.sorted() where name.hasPrefix(prefix + "_") {
      guard case .plain(let directory)? = sources[prefix] else { return nil }
      let rest = name.dropFirst(prefix.count + 1)
      do {
        if let file = try existingFile(named: rest, below: directory) { return file }
      } catch {
        return nil
      }
      newFile = "\(directory)/\(rest)"
    }
    return newFile
  }

  /// systemd walks a directory in the order of names, enters no link, and keeps the first file of
  /// each name. So `a/b` comes before `a_b`.
  ///
  /// - Throws: that a directory on the way is closed to this user.
  private func existingFile(named name: Substring, below directory: String) throws(CommandError)
    -> String?
  {
    for separator in name.indices.dropFirst() where name[separator] == "_" {
      let subdirectory = "\(directory)/\(name[..<separator])"
      guard host.isDirectory(subdirectory) else { continue }
      let rest = name[separator...].dropFirst()
      if let file = try existingFile(named: rest, below: subdirectory) { return file }
    }
    let path = "\(directory)/\(name)"
    if host.exists(path) { return path }
    // Only an attempt to read tells a missing file from one in a closed directory.
    return try host.read(path) == nil ? nil : path
  }
}
