import Configuration

/// The files that `LoadCredential=` copies for the service. `systemctl show` cannot print that
/// setting, so they come from the unit's text.
struct Credentials {
  private static let root = "/run/credentials/"
  /// Where the service finds the copies.
  static let directory = root + SystemdUnit.service

  /// By the credential's name. A directory stands for its files, each as `NAME_FILE`.
  private var sources: [String: String] = [:]

  /// A copy of the unit has a directory of its own, which its `%d` gives.
  static func isCopy(_ path: String) -> Bool { path.hasPrefix(root) }

  init(on host: any Host) throws(CommandError) {
    let service =
      try host.unit(SystemdUnit.service) ?? SystemdUnit(properties: ["Id": [SystemdUnit.service]])
    for path in service.words("FragmentPath") + host.dropIns(of: service) {
      for value in UnitFile(try host.text(path) ?? "").values(of: "LoadCredential") {
        if value.isEmpty { sources = [:] }
        let parts = UnitFile.expandingServiceName(in: value).split(separator: ":", maxSplits: 1)
        if parts.count == 2 { sources[String(parts[0])] = String(parts[1]) }
      }
    }
  }

  /// Nil if the unit does not name a plain file for that copy, as with an encrypted credential.
  func source(of copy: String) -> String? {
    let name = fileName(of: copy)
    var source = sources[name]
    if source == nil, let directory = sources.first(where: { name.hasPrefix($0.key + "_") }) {
      source = "\(directory.value)/\(name.dropFirst(directory.key.count + 1))"
    }
    return source?.hasPrefix("/") == true ? source : nil
  }
}
