import Sys

/// Where this package keeps the service's files.
struct Layout {
  var directory = "/etc/vault-redirector"
  var unitDirectory = "/etc/systemd/system"
  var environmentFile = "/etc/default/vault-redirector"
  /// The group through which the service reads its files.
  var group = "ssl-cert"

  /// Where set-up copies the first and the second pair.
  var slots: [CertificateSlot] {
    FileKind.pairs.map { $0.paths(in: self) }.map { CertificateSlot(chain: $0[0], key: $0[1]) }
  }

  var portDropIn: String { "\(unitDirectory)/\(SystemdUnit.socket).d/port.conf" }
  var socketsDropIn: String { "\(unitDirectory)/\(SystemdUnit.service).d/sockets.conf" }
  var consulDropIn: String { "\(unitDirectory)/\(SystemdUnit.service).d/consul.conf" }
  var passthroughUnit: String { "\(unitDirectory)/\(SystemdUnit.passthroughSocket)" }

  /// Those that set-up writes for its own units.
  var unitFiles: [String] { [portDropIn, socketsDropIn, consulDropIn, passthroughUnit] }
  /// An older unit here, such as the Python program's, would override the packaged unit.
  var localUnit: String { "\(unitDirectory)/\(SystemdUnit.service)" }

  func pauseDropIn(ofUnit name: String) -> String {
    "\(unitDirectory)/\(name).d/\(PauseDropIn.fileName)"
  }

  /// Whether set-up can have written this unit or drop-in. A renewal's user can add any path to
  /// set-up's record. The Debian package's `postrm` has the same list.
  func isManagedUnitFile(_ path: String) -> Bool {
    unitFiles.contains(path) || isPauseDropIn(path)
  }

  func isPauseDropIn(_ path: String) -> Bool {
    let unit = String(fileName(of: parentDirectory(of: path)).dropLast(".d".count))
    // As in systemd.unit(5).
    let isUnitName = unit.allSatisfy {
      $0.isASCII && ($0.isLetter || $0.isNumber || #":-_.\@"#.contains($0))
    }
    return isUnitName && unit.hasSuffix(".service") && path == pauseDropIn(ofUnit: unit)
  }

  /// The packages differ only in their unit, which is installed beside this program. systemd cannot
  /// be asked: an image is built without systemd, and an older unit may hide the packaged unit.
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
