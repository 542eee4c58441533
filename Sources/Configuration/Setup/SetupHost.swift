import Sys
import TLS

/// All that set-up knows about the host. Tests make their own.
struct SetupHost {
  static let directory = "/etc/vault-redirector"

  /// Where this package's unit reads its settings.
  var environmentFile: String
  var units: [SystemdUnit] = []
  /// The users that have a listening TCP socket, by port.
  var listeners: [UInt16: Set<UInt32>] = [:]
  /// Nil if there is no such file.
  var text: (_ path: String) throws(StartupError) -> String?
  /// Nil if there is no such file. Unlike `text`, this leaves no copy of a key in memory.
  var checksum: (_ path: String) throws(StartupError) -> String?
  var isReadableByService: (_ path: String) -> Bool
  var isInUse: (SocketAddress) -> Bool
  var hasProgram: (_ name: String) -> Bool

  func unit(_ name: String) -> SystemdUnit? { units.first { $0.name == name } }
}

extension SetupHost {
  /// The unit's `ProtectHome=` and `PrivateTmp=` hide these.
  private static let hiddenDirectories = ["/home/", "/root/", "/run/user/", "/tmp/", "/var/tmp/"]
  /// Where systemd looks for a command without a path.
  private static let programDirectories = ["/usr/local/sbin", "/usr/local/bin", "/usr/bin", "/bin"]

  /// This host.
  ///
  /// - Parameters:
  ///   - stage: the directory in which `vault-redirector-setup` has left the files `units` and
  ///     `listeners`.
  ///   - group: the one through which the service reads its files.
  init(stage: String, environmentFile: String, group: String) throws(StartupError) {
    self.init(
      environmentFile: environmentFile,
      units: SystemdUnit.all(shown: try Self.read("\(stage)/units")?.text ?? ""),
      listeners: Self.listeners(in: try Self.read("\(stage)/listeners")?.text ?? ""),
      text: { path throws(StartupError) in try Self.read(path)?.text },
      checksum: { path throws(StartupError) in try Self.read(path)?.withBytes(sha256Text) },
      isReadableByService: { path in
        guard path.hasPrefix("/"), let resolved = resolvedPath(path) else { return false }
        return [path, resolved].allSatisfy { path in
          !Self.hiddenDirectories.contains(where: path.hasPrefix)
            && isReadable(path, byGroup: group)
        }
      },
      isInUse: \.isInUse,
      hasProgram: { name in
        Self.programDirectories.contains { resolvedPath("\($0)/\(name)") != nil }
      })
  }

  private static func read(_ path: String) throws(StartupError) -> FileContents? {
    do {
      // The largest file that the daemon reads is a CRL.
      return try FileContents(path: path, bytesMax: 64 << 20, advises: false)
    } catch {
      if error.isMissing { return nil }
      throw StartupError(exitCode: .noInput, message: "\(redacted(path)): \(error)")
    }
  }

  /// Reads lines of /proc/net/tcp: `0: 00000000:1F90 00000000:0000 0A … … … UID …`.
  static func listeners(in table: String) -> [UInt16: Set<UInt32>] {
    var listeners: [UInt16: Set<UInt32>] = [:]
    for line in table.split(separator: "\n") {
      let fields = line.split(separator: " ")
      guard fields.count > 7, let port = UInt16(fields[1].suffix(4), radix: 16),
        let user = UInt32(fields[7])
      else { continue }
      listeners[port, default: []].insert(user)
    }
    return listeners
  }
}
