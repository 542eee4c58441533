import Configuration
import Sys

/// Finds the file from which systemd's `LoadCredential=` copies a credential for the service, so
/// that the install command can replace that file. `systemctl show` cannot print the setting, so
/// this parses the unit and its drop-ins.
struct Credentials {
  private static let root = "/run/credentials/"
  /// The directory into which systemd copies the service's credentials.
  static let directory = root + SystemdUnit.service

  /// The path in a `LoadCredential=NAME:PATH` line. If it is a directory, systemd loads each file
  /// below it as a credential: `a/b.pem` becomes `NAME_a_b.pem`.
  private struct CredentialSource {
    /// An absolute path, or else the name of a file in systemd's credential stores.
    let path: String
    let isEncrypted: Bool

    var isAbsolute: Bool { path.hasPrefix("/") }
  }

  /// The source of each credential, by the credential's name.
  private var sources: [String: CredentialSource] = [:]
  private let host: any Host

  /// Whether the path is systemd's copy of a credential, in any unit's directory. The service's
  /// settings are read in a temporary unit (`UnitCopy`). There `%d` expands to that unit's
  /// credentials directory, so a path may name that unit instead of the service.
  static func isCopy(_ path: String) -> Bool { path.hasPrefix(root) }

  init(on host: any Host) throws(CommandError) {
    self.host = host
    let service =
      try host.unit(SystemdUnit.service) ?? SystemdUnit(properties: ["Id": [SystemdUnit.service]])
    for path in service.words("FragmentPath") + host.dropIns(of: service) {
      for assignment in UnitFile(try host.text(path) ?? "").assignments { apply(assignment) }
    }
  }

  /// Records a `LoadCredential=` or `LoadCredentialEncrypted=` line. For each name the last line of
  /// either kind wins, and an empty value clears all credentials.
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

  /// The file from which systemd copies the credential at the path `copy`. Nil if that file is
  /// encrypted or cannot be determined.
  func source(of copy: String) -> String? {
    let name = fileName(of: copy)
    if let source = sources[name] {
      return source.isAbsolute && !source.isEncrypted ? source.path : nil
    }
    return try? sourceInDirectory(of: name)
  }

  /// Finds the file for the credential `name`, where `LoadCredential=` loads a whole directory.
  /// With `LoadCredential=tls:/etc/tls`, the credential `tls_key.pem` is /etc/tls/key.pem.
  ///
  /// - Returns: The file's path. For a missing file, the path at which to create it, in the
  ///   unencrypted directory with the longest matching name. Nil if no directory matches, or the
  ///   credential may be encrypted.
  /// - Throws: If a directory that may have the file cannot be examined.
  private func sourceInDirectory(of name: String) throws(CommandError) -> String? {
    let prefixes = sources.filter { name.hasPrefix($0.key + "_") }.sorted { $0.key < $1.key }
    // Give up if an encrypted directory has this credential. systemd loads credentials in no
    // defined order, so the encrypted file might be the one that the service gets.
    for (prefix, source) in prefixes where source.isEncrypted {
      // A path with a specifier cannot be examined, because only systemd can expand it.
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

  /// Whether the credential source is a directory or, since systemd follows it, a link to one.
  ///
  /// - Throws: If this user may not search a directory in the path.
  private func isDirectory(_ source: CredentialSource) throws(CommandError) -> Bool {
    guard source.isAbsolute, try exists(source.path) else { return false }
    return host.resolvedPath(source.path).map(host.isDirectory) == true
  }

  /// - Throws: If this user may not search a directory in the path.
  private func exists(_ path: String) throws(CommandError) -> Bool {
    if host.exists(path) { return true }
    // `host.exists` is also false for a file in an inaccessible directory. A read tells the two
    // cases apart: it returns nil for a missing file, and throws for an inaccessible file.
    return try host.read(path) != nil
  }

  /// The file below `directory` that systemd would load as `name`, or nil if there is none.
  ///
  /// Both `a/b` and `a_b` give the name `a_b`. systemd keeps the first that it finds in sorted
  /// order, which is `a/b`. It does not enter links to directories.
  ///
  /// - Throws: If this user may not search a directory in the path.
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
