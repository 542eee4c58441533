import Redirect
import Sys
import TLS

/// A unit's properties, as `systemctl show` prints them. The commands get these from `Host.units`.
///
/// This folder reads systemd's state and file formats, and runs commands as the service.
///
/// - The *managed units* are the service and the two sockets that the setup command controls.
/// - A *wrapper* is another program in `ExecStart=`, such as a shell, that starts the daemon.
/// - A *unit copy* is a temporary unit that runs one command with the service's settings.
///   `UnitCopy` writes its text, and `TemporaryUnit` runs it.
struct SystemdUnit: Equatable {
  /// The daemon's file name. Any other program in `ExecStart=` counts as a wrapper.
  static let programName = "vault-redirector"
  static let service = "vault-redirector.service"
  static let socket = "vault-redirector.socket"
  static let passthroughSocket = "vault-redirector-passthrough.socket"
  /// The units that the setup command manages, in the order in which they start.
  static let managed = [socket, passthroughSocket, service]
  /// The names of Vault's and OpenBao's units. Either name may be an alias.
  static let vaultServices = ["vault.service", "openbao.service"]

  /// The values of each property. Most have one, but `ExecStart`, for example, has one per command.
  var properties: [String: [String]]

  /// Parses the output of `systemctl show`: `NAME=value` lines, with an empty line between units.
  /// Units that do not exist are left out. A unit that was also requested by an alias appears once,
  /// under its real name.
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

  /// The property's first value, or an empty string if it has none.
  subscript(key: String) -> String { properties[key]?.first ?? "" }

  /// The items of a property that lists names or paths.
  func words(_ key: String) -> [String] { self[key].split(separator: " ").map(String.init) }

  /// The command lines of a property such as `ExecStart`, before variables are expanded.
  func commands(_ key: String) -> [[String]] {
    // A value looks like
    // `{ path=/bin/kill ; argv[]=/bin/kill -HUP $MAINPID ; ignore_errors=no ; … }`.
    (properties[key] ?? []).map { structure in
      let words = structure.split(separator: " ").drop { !$0.hasPrefix("argv[]=") }
      var command = words.prefix { $0 != ";" }.map(String.init)
      if !command.isEmpty { command[0].removeFirst("argv[]=".count) }
      return command
    }
  }

  var name: String { self["Id"] }
  /// Whether systemd has loaded the unit. False if it is masked, or its file is gone.
  var isLoaded: Bool { self["LoadState"] == "loaded" }
  /// Whether the unit is loaded or started. A unit keeps running after its file is removed.
  var exists: Bool { isLoaded || isStarted }
  var isActive: Bool { ["active", "reloading"].contains(self["ActiveState"]) }
  /// Whether the unit's files differ from what systemd has loaded. A change to another unit can
  /// also make this true.
  var needsDaemonReload: Bool { self["NeedDaemonReload"] == "yes" }
  var isEnabled: Bool { self["UnitFileState"].hasPrefix("enabled") }

  /// Whether the unit is active or starting, which includes a restart loop.
  var isStarted: Bool { isActive || self["ActiveState"] == "activating" }
  var isStopped: Bool { ["inactive", "failed"].contains(self["ActiveState"]) }
  var hasFailed: Bool { self["ActiveState"] == "failed" }
  /// Whether systemd is applying `Restart=`: waiting for `RestartSec=`, or starting the unit again.
  var isRestartingAutomatically: Bool {
    let restarts = Int(self["NRestarts"]) ?? 0
    let isStartingAgain = self["ActiveState"] == "activating" && restarts > 0
    return self["SubState"].hasPrefix("auto-restart") || isStartingAgain
  }
  /// Whether the service is stopped, or waits for `RestartSec=`.
  var hasNoProcess: Bool { isStopped || self["SubState"].hasPrefix("auto-restart") }
  /// systemd's ID for this run of the unit. It changes with each start.
  var invocationID: String { self["InvocationID"] }

  /// The next three properties read the status text that the daemon sends to systemd. They are
  /// false without `Type=notify`, because the text is then empty.
  var reportsNoTarget: Bool { isActive && self["StatusText"].contains(Readiness.noTargetText) }
  var isDraining: Bool { isActive && self["StatusText"].hasPrefix(Readiness.drainText) }
  var rejectsFiles: Bool { isActive && self["StatusText"].contains(TLSReloadResult.rejectionText) }

  /// Whether the service runs, and has not reported that it lacks a target.
  var mayHaveTarget: Bool { isActive && !reportsNoTarget }

  /// The user ID of the service's process, or nil if the service is stopped.
  var user: UInt32? { isStopped ? nil : UInt32(self["UID"]) ?? 0 }

  /// A socket unit's addresses, from lines such as `Listen=[::]:8080 (Stream)`. A `%interface`
  /// suffix is left out.
  var listenAddresses: [String] {
    (properties["Listen"] ?? []).map { String($0.prefix { $0 != " " && $0 != "%" }) }
  }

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

  /// The paths of the drop-ins that also apply to other units, such as those in `service.d`.
  var sharedDropIns: [String] {
    words("DropInPaths").filter { fileName(of: parentDirectory(of: $0)) != name + ".d" }
  }

  /// The units in `After=`, unquoted. systemd quotes a name with a backslash: `"a\\x2db.mount"`.
  var startsAfter: [String] {
    words("After").map { $0.replacing("\"", with: "").replacing(#"\\"#, with: #"\"#) }
  }

  /// The socket units that start a service.
  var socketNames: [String] { words("TriggeredBy").filter { $0.hasSuffix(".socket") } }

  /// Whether systemd will pass `socket` to this service at a restart or at the next boot.
  func uses(_ socket: SystemdUnit) -> Bool {
    let dependencies = ["Requires", "Wants", "BindsTo"].flatMap(words)
    return socket.isActive || socket.isEnabled || dependencies.contains(socket.name)
  }
}
