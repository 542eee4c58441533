import Sys

/// Where this package keeps the service's files.
struct Layout {
  var directory = "/etc/vault-redirector"
  var unitDirectory = "/etc/systemd/system"
  var environmentFile = "/etc/default/vault-redirector"
  /// The key's group, through which the service reads its key and other private files.
  var group = "ssl-cert"

  /// The paths of the installed copies of the first and the second pair.
  var slots: [CertificateSlot] {
    FileKind.pairs.map { $0.paths(in: self) }.map { CertificateSlot(chain: $0[0], key: $0[1]) }
  }

  var portDropIn: String { "\(unitDirectory)/\(SystemdUnit.socket).d/port.conf" }
  var socketsDropIn: String { "\(unitDirectory)/\(SystemdUnit.service).d/sockets.conf" }
  var consulDropIn: String { "\(unitDirectory)/\(SystemdUnit.service).d/consul.conf" }
  var passthroughUnit: String { "\(unitDirectory)/\(SystemdUnit.passthroughSocket)" }

  /// The unit and drop-ins that the setup command may write for the service and its sockets.
  var unitFiles: [String] { [portDropIn, socketsDropIn, consulDropIn, passthroughUnit] }
  /// The path at which a local unit, such as the Python redirector's, overrides the packaged unit.
  var localUnit: String { "\(unitDirectory)/\(SystemdUnit.service)" }

  func pauseDropIn(ofUnit name: String) -> String {
    "\(unitDirectory)/\(name).d/\(PauseDropIn.fileName)"
  }

  /// Whether the setup command may have written a unit or drop-in at this path.
  ///
  /// The setup command removes obsolete files that setup.sha256 lists. A non-root user who renews
  /// certificates could add any path to that list, so a path must pass this check first. The Debian
  /// package's `postrm` accepts the same paths.
  func isManagedUnitFile(_ path: String) -> Bool {
    unitFiles.contains(path) || isPauseDropIn(path)
  }

  func isPauseDropIn(_ path: String) -> Bool {
    let unit = String(fileName(of: parentDirectory(of: path)).dropLast(".d".count))
    // systemd.unit(5) allows these characters in a unit's name.
    let isUnitName = unit.allSatisfy {
      $0.isASCII && ($0.isLetter || $0.isNumber || #":-_.\@"#.contains($0))
    }
    return isUnitName && unit.hasSuffix(".service") && path == pauseDropIn(ofUnit: unit)
  }

  /// The layout of the package that `program` belongs to. The packages differ in their environment
  /// file and group, so this reads both from the packaged unit's file.
  ///
  /// Querying systemd would not do. systemd does not run while an image is built, and may have
  /// loaded an older unit that overrides the packaged unit.
  static func installed(beside program: String) -> Layout {
    var layout = Layout()
    let path = "\(parentDirectory(of: program))/../lib/systemd/system/\(SystemdUnit.service)"
    guard let file = try? FileContents(path: path, bytesMax: 1 << 20) else { return layout }
    let unit = UnitFile(file.text)
    if let file = unit.values(of: "EnvironmentFile").first {
      layout.environmentFile = String(file.drop { $0 == "-" })
    }
    if let group = unit.values(of: "SupplementaryGroups").first { layout.group = group }
    return layout
  }
}
