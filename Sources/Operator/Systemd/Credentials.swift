import Configuration
import Sys

/// The files that `LoadCredential=` copies for the service. `systemctl show` cannot print that
/// setting, so they come from the unit's text.
struct Credentials {
  private static let root = "/run/credentials/"
  /// Where the service finds the copies.
  static let directory = root + SystemdUnit.service

  /// If it is a directory, it stands for the files in and below it, each as `NAME_PATH` with `_` for
  /// `/`.
  private struct CredentialSource {
    /// Unless it is absolute, it is the name of one file in systemd's credential stores.
    let path: String
    let isEncrypted: Bool

    var isAbsolute: Bool { path.hasPrefix("/") }
  }

  /// By the credential's name.
  private var sources: [String: CredentialSource] = [:]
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
    sources[String(name)] = CredentialSource(path: path, isEncrypted: !isPlain)
  }

  /// Nil if the unit does not name a plain file for that copy, or if that cannot be known.
  func source(of copy: String) -> String? {
    let name = fileName(of: copy)
    if let source = sources[name] {
      return source.isAbsolute && !source.isEncrypted ? source.path : nil
    }
    return try? sourceInDirectory(of: name)
  }

  /// A file that is missing belongs in the plain directory with the longest name.
  ///
  /// - Throws: that a credential which may have this name below it cannot be examined.
  private func sourceInDirectory(of name: String) throws(CommandError) -> String? {
    let prefixes = sources.filter { name.hasPrefix($0.key + "_") }.sorted { $0.key < $1.key }
    // systemd loads credentials in no defined order, so an encrypted file of this name may win.
    for (prefix, source) in prefixes where source.isEncrypted {
      // Only systemd can expand a specifier.
      if source.path.contains("%") { return nil }
      guard try isDirectory(source) else { continue }
      let rest = name.dropFirst(prefix.count + 1)
      if try existingFile(named: rest, below: source.path) != nil { return nil }
    }
    var newFile: String?
    for (prefix, source) in prefixes where !source.isEncrypted {
      guard try isDirectory(source) else { continue }
      let rest = name.dropFirst(prefix.count + 1)
      if let file = try existingFile(named: rest, below: source.path) { return file }
      newFile = "\(source.path)/\(rest)"
    }
    return newFile
  }

  /// systemd follows a link in the source's own path.
  ///
  /// - Throws: that a directory on the way is closed to this user.
  private func isDirectory(_ source: CredentialSource) throws(CommandError) -> Bool {
    guard source.isAbsolute, try exists(source.path) else { return false }
    return host.resolvedPath(source.path).map(host.isDirectory) == true
  }

  /// - Throws: that a directory on the way is closed to this user.
  private func exists(_ path: String) throws(CommandError) -> Bool {
    if host.exists(path) { return true }
    // Only an attempt to read tells a missing file from one in a closed directory.
    return try host.read(path) != nil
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
    return try exists(path) ? path : nil
  }
}
