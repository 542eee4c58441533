import Redirect
import Sys
import TLS

/// A unit, as `systemctl show` describes it.
struct SystemdUnit: Equatable {
  /// Any other program in `ExecStart=` is a wrapper.
  static let programName = "vault-redirector"
  static let service = "vault-redirector.service"
  static let socket = "vault-redirector.socket"
  static let passthroughSocket = "vault-redirector-passthrough.socket"
  /// The units that set-up manages, in the order in which they start.
  static let managed = [socket, passthroughSocket, service]
  /// Either name may be an alias.
  static let vaultServices = ["vault.service", "openbao.service"]

  /// A property that is a list of structures, such as `ExecStart`, has a line for each.
  var properties: [String: [String]]

  /// Reads `NAME=value` lines, with an empty line between two units. Units that do not exist are
  /// left out. An alias is shown under the name of its unit, which is listed once.
  static func all(shown text: String) -> [SystemdUnit] {
    let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
    var units: [SystemdUnit] = []
    for block in lines.split(whereSeparator: \.isEmpty) {
      var unit = SystemdUnit(properties: [:])
      for line in block {
        let key = line.prefix { $0 != "=" }
        let value = String(line.dropFirst(key.count + 1))
        if !value.isEmpty { unit.properties[String(key), default: []].append(value) }
      }
      let isKnown = units.contains { $0.name == unit.name }
      if unit.exists, !isKnown { units.append(unit) }
    }
    return units
  }

  /// Empty if the property is missing.
  subscript(key: String) -> String { properties[key]?.first ?? "" }

  /// The items of a property that lists names or paths.
  func words(_ key: String) -> [String] { self[key].split(separator: " ").map(String.init) }

  /// The command lines of a property such as `ExecStart`, before variables are expanded.
  func commands(_ key: String) -> [[String]] {
    // As in `{ path=/bin/kill ; argv[]=/bin/kill -HUP $MAINPID ; ignore_errors=no ; … }`.
    (properties[key] ?? []).map { structure in
      let words = structure.split(separator: " ").drop { !$0.hasPrefix("argv[]=") }
      var command = words.prefix { $0 != ";" }.map(String.init)
      if !command.isEmpty { command[0].removeFirst("argv[]=".count) }
      return command
    }
  }

  var name: String { self["Id"] }
  /// False for a unit that is masked, or whose file is gone.
  var isLoaded: Bool { self["LoadState"] == "loaded" }
  /// A unit whose file has been removed goes on until it is stopped.
  var exists: Bool { isLoaded || isStarted }
  var isActive: Bool { ["active", "reloading"].contains(self["ActiveState"]) }
  /// Its files differ from what systemd has loaded. Other changes of units can cause this too.
  var needsDaemonReload: Bool { self["NeedDaemonReload"] == "yes" }
  var isEnabled: Bool { self["UnitFileState"].hasPrefix("enabled") }

  /// Also while systemd tries again and again to start the unit.
  var isStarted: Bool { isActive || self["ActiveState"] == "activating" }
  var isStopped: Bool { ["inactive", "failed"].contains(self["ActiveState"]) }
  var hasFailed: Bool { self["ActiveState"] == "failed" }
  /// Because of `Restart=`: during `RestartSec=`, or during the start that follows.
  var isRestartingAutomatically: Bool {
    let restarts = Int(self["NRestarts"]) ?? 0
    let isStartingAgain = self["ActiveState"] == "activating" && restarts > 0
    return self["SubState"].hasPrefix("auto-restart") || isStartingAgain
  }
  /// Of a service that is stopped, or waits for `RestartSec=`.
  var hasNoProcess: Bool { isStopped || self["SubState"].hasPrefix("auto-restart") }
  /// Changes with each start.
  var invocationID: String { self["InvocationID"] }

  /// False for a unit without `Type=notify`, whose status text is empty.
  var reportsNoTarget: Bool { isActive && self["StatusText"].contains(Readiness.noTargetText) }
  var isDraining: Bool { isActive && self["StatusText"].hasPrefix(Readiness.drainText) }
  var rejectsFiles: Bool { isActive && self["StatusText"].contains(TLSReloadResult.rejectionText) }

  /// Whether the service runs, and has not reported that it lacks a target.
  var mayHaveTarget: Bool { isActive && !reportsNoTarget }

  /// The user of a service's process; nil if it has none.
  var user: UInt32? { isStopped ? nil : UInt32(self["UID"]) ?? 0 }

  /// Of a socket unit, from lines such as `Listen=[::]:8080 (Stream)`. The interface is left out.
  var listenAddresses: [String] {
    (properties["Listen"] ?? []).map { String($0.prefix { $0 != " " && $0 != "%" }) }
  }

  /// The TCP ports among a socket unit's addresses.
  var tcpPorts: [UInt16] {
    zip(listenAddresses, properties["Listen"] ?? []).compactMap { address, line in
      let isIP = address.first == "[" || address.first?.isNumber == true
      guard isIP, line.hasSuffix("(Stream)") else { return nil }
      return address.split(separator: ":").last.flatMap { UInt16($0) }
    }
  }

  /// The paths of a service's environment files, from lines such as `/etc/a (ignore_errors=yes)`.
  var environmentFiles: [String] {
    (properties["EnvironmentFiles"] ?? []).map {
      $0.split(separator: " ").dropLast().joined(separator: " ")
    }
  }

  /// The paths of the drop-ins that other units have too, such as those in `service.d`.
  var sharedDropIns: [String] {
    words("DropInPaths").filter { fileName(of: parentDirectory(of: $0)) != name + ".d" }
  }

  /// The units in `After=`. systemd quotes a name that has a backslash, as in `"a\\x2db.mount"`.
  var startsAfter: [String] {
    words("After").map { $0.replacing("\"", with: "").replacing(#"\\"#, with: #"\"#) }
  }

  /// The socket units that start a service.
  var socketNames: [String] { words("TriggeredBy").filter { $0.hasSuffix(".socket") } }

  /// Whether this service gets that socket at a restart, or at the next boot.
  func uses(_ socket: SystemdUnit) -> Bool {
    let dependencies = ["Requires", "Wants", "BindsTo"].flatMap(words)
    return socket.isActive || socket.isEnabled || dependencies.contains(socket.name)
  }
}
