import Configuration

@testable import Operator

/// systemd as set-up sees it. Like the real one, it reads unit files only at a `daemon-reload`, and a
/// socket whose address changes meanwhile is dead until it starts again.
struct FakeSystemd: Equatable {
  struct Unit: Equatable {
    var isEnabled = false
    var isActive = false
    /// Of a socket, as last loaded. Empty if its file was gone then.
    var addresses: [String] = []
    var isDead = false
    /// Of the service, as last loaded.
    var wants: [String] = []
    var isSocketOnly = false
    /// The service's start has failed, and systemd will try again.
    var isInRestartLoop = false
  }

  /// A running service.
  struct Process: Equatable {
    let invocation: Int
    /// The environment file's lines at its start.
    let settings: [String]
    let ports: Set<UInt16>
    /// The paths of each chain and its key.
    let pairs: [[String]]
  }

  private static let sockets = [SystemdUnit.socket, SystemdUnit.passthroughSocket]

  var units = [
    SystemdUnit.service: Unit(), SystemdUnit.socket: Unit(addresses: ["[::]:8080"]),
  ]
  private(set) var process: Process?
  var hasTarget = true
  /// False for a cause that no trial finds, such as a failing `ExecStartPre=` in a drop-in.
  var canStart = true
  var environmentFile = ""
  /// While the service runs.
  var isTimerActive = true
  /// Further properties of the service, as `systemctl show` has them.
  var serviceProperties: [String: [String]] = [:]
  /// Units that are only shown.
  var otherUnits: [SystemdUnit] = []
  private var starts = 0
  /// The units that have a start or restart job.
  private var queued: Set<String> = []
  /// All jobs wait for the recovery unit.
  private var isBooting = false

  func show(_ name: String) -> SystemdUnit? {
    if name == SourceSync.timer {
      let state = isTimerActive && process != nil ? "active" : "inactive"
      return SystemdUnit(properties: [
        "Id": [name], "LoadState": ["loaded"], "ActiveState": [state],
      ])
    }
    guard let unit = units[name] else { return otherUnits.first { $0.name == name } }
    let hasFile = name == SystemdUnit.service || !unit.addresses.isEmpty
    var properties = [
      "Id": [name], "LoadState": [hasFile ? "loaded" : "not-found"],
      "ActiveState": [unit.isActive ? "active" : "inactive"],
      "UnitFileState": [unit.isEnabled ? "enabled" : "disabled"],
      "FileDescriptorName": [name == SystemdUnit.socket ? "https" : "passthrough"],
      "Listen": unit.addresses.map { "\($0) (Stream)" },
    ]
    guard name == SystemdUnit.service else { return SystemdUnit(properties: properties) }
    properties["TriggeredBy"] = [Self.sockets.filter { units[$0] != nil }.joined(separator: " ")]
    properties["Wants"] = [unit.wants.joined(separator: " ")]
    properties["EnvironmentFiles"] = ["\(environmentFile) (ignore_errors=yes)"]
    if unit.isInRestartLoop {
      properties["ActiveState"] = ["activating"]
      properties["SubState"] = ["auto-restart"]
    }
    if let process {
      properties["InvocationID"] = ["\(process.invocation)"]
      properties["MainPID"] = ["\(100 + process.invocation)"]
      properties["UID"] = ["33"]
      properties["StatusText"] = [hasTarget ? "redirecting to a node" : "no active node is known"]
    }
    return SystemdUnit(properties: properties.merging(serviceProperties) { $1 })
  }

  mutating func run(_ words: [String], on host: FakeHost) throws(CommandError) {
    if words == ["daemon-reload"] { return reload(from: host) }
    if words[0] == "kill" {
      if process == nil { throw FakeHost.failure("no main process to kill") }
      return
    }
    let waits = !words.contains("--no-block")
    for name in words.dropFirst() where name != "--no-block" {
      let exists =
        name != SystemdUnit.passthroughSocket || host[file: host.layout.passthroughUnit] != nil
      switch words[0] {
      case "stop" where units[name] == nil: throw FakeHost.failure("not loaded: \(name)")
      case "stop":
        queued.remove(name)
        stop(name)
      case _ where !exists: throw FakeHost.failure("no such unit: \(name)")
      case "enable", "reenable": units[name]?.isEnabled = true
      case "disable": units[name]?.isEnabled = false
      case _ where !waits: queued.insert(name)
      case _ where isBooting: throw FakeHost.failure("the job waits for the recovery unit")
      case "restart":
        stop(name)
        try start(name, on: host)
      default: try start(name, on: host)
      }
    }
  }

  mutating func beginBoot(_ host: FakeHost) {
    for name in units.keys { stop(name) }
    reload(from: host)
    queued = Set(units.filter(\.value.isEnabled).keys)
    isBooting = true
  }

  mutating func runQueuedJobs(_ host: FakeHost) {
    let names = SystemdUnit.managed.filter(queued.contains)
    for name in names { stop(name) }
    for name in names { try? start(name, on: host) }
    queued = []
    isBooting = false
  }

  mutating func stop(_ name: String) {
    units[name]?.isActive = false
    units[name]?.isDead = false
    units[name]?.isInRestartLoop = false
    if name == SystemdUnit.service {
      process = nil
    } else if units[name]?.addresses == [] {
      // Its file is gone.
      units[name] = nil
    }
  }

  private mutating func start(_ name: String, on host: FakeHost) throws(CommandError) {
    guard let unit = units[name], !unit.isActive else { return }
    if name == SystemdUnit.service {
      for socket in unit.wants { try start(socket, on: host) }
      let settings = host.lines(in: host.layout.environmentFile)
      let passed = Self.sockets.filter { units[$0]?.isActive == true && units[$0]?.isDead == false }
      let lacksSocket = !passed.contains(SystemdUnit.socket)
      let isFatal = settings.contains(FakeHost.fatalSetting) || (lacksSocket && unit.isSocketOnly)
      // Without options, this is another unit than the packaged one.
      let failsToLoad = host.variables["OPTIONS"] != nil && host.loadSettings().status != 0
      let fails = isFatal || !canStart || failsToLoad
      units[name]?.isInRestartLoop = fails
      if fails { throw FakeHost.failure("the start has failed") }
      starts += 1
      let ports = passed.compactMap(show).flatMap(\.tcpPorts) + (lacksSocket ? [8080] : [])
      process = Process(
        invocation: starts, settings: settings, ports: Set(ports), pairs: host.configuredPairs)
    } else if process != nil {
      throw FakeHost.failure("the service is already active, refusing")
    }
    units[name]?.isActive = true
  }

  private mutating func reload(from host: FakeHost) {
    for name in Self.sockets {
      let addresses = host.configuredAddresses(of: name)
      var unit = units[name] ?? Unit()
      if unit.isActive, unit.addresses != addresses { unit.isDead = true }
      unit.addresses = addresses
      units[name] = addresses.isEmpty && !unit.isActive ? nil : unit
    }
    let dropIn = environmentVariables(in: host[file: host.layout.socketsDropIn] ?? "")
    units[SystemdUnit.service]?.wants = (dropIn["Wants"] ?? "").split(separator: " ").map(
      String.init)
    units[SystemdUnit.service]?.isSocketOnly = dropIn["Environment"] != nil
  }
}
