import Configuration

@testable import Operator

/// systemd as set-up sees it. Like the real one, it reads unit files only at a `daemon-reload`, and a
/// socket whose address changes meanwhile is dead until it starts again.
struct FakeSystemd: Equatable {
  struct Unit: Equatable {
    var isEnabled = false
    var isActive = false
    /// Of a socket, as last loaded.
    var addresses: [String] = []
    var isDead = false
  }

  /// A running service.
  struct Process: Equatable {
    let invocation: Int
    /// The environment file's lines at its start.
    let settings: [String]
  }

  var units = [
    SystemdUnit.service: Unit(), SystemdUnit.socket: Unit(addresses: ["[::]:8080"]),
  ]
  private(set) var process: Process?
  var hasTarget = true
  private var starts = 0

  func show(_ name: String) -> SystemdUnit? {
    guard let unit = units[name] else { return nil }
    var properties = [
      "Id": [name], "ActiveState": [unit.isActive ? "active" : "inactive"],
      "UnitFileState": [unit.isEnabled ? "enabled" : "disabled"],
      "Listen": unit.addresses.map { "\($0) (Stream)" },
    ]
    if name == SystemdUnit.service, let process {
      properties["InvocationID"] = ["\(process.invocation)"]
      properties["UID"] = ["33"]
      properties["StatusText"] = [hasTarget ? "redirecting to a node" : "no active node is known"]
    }
    return SystemdUnit(properties: properties)
  }

  mutating func run(_ words: [String], on host: FakeHost) throws(StartupError) {
    if words == ["daemon-reload"] { return reload(from: host) }
    for name in words.dropFirst() {
      let exists = name != SystemdUnit.passthroughSocket || host[file: host.passthroughUnit] != nil
      switch words[0] {
      case "stop": stop(name)
      case _ where !exists: throw FakeHost.failure("no such unit: \(name)")
      case "enable", "reenable": units[name]?.isEnabled = true
      case "disable": units[name]?.isEnabled = false
      case "restart":
        stop(name)
        try start(name, on: host)
      default: try start(name, on: host)
      }
    }
  }

  mutating func reboot(_ host: FakeHost) {
    for name in units.keys { stop(name) }
    reload(from: host)
    for name in SystemdUnit.managed where units[name]?.isEnabled == true {
      try? start(name, on: host)
    }
  }

  mutating func stop(_ name: String) {
    units[name]?.isActive = false
    units[name]?.isDead = false
    if name == SystemdUnit.service {
      process = nil
    } else if units[name]?.addresses == [] {
      // Its file is gone.
      units[name] = nil
    }
  }

  private mutating func start(_ name: String, on host: FakeHost) throws(StartupError) {
    if units[name]?.isActive == true { return }
    if name == SystemdUnit.service {
      let settings = host.lines(in: host.layout.environmentFile)
      if settings.contains(FakeHost.fatalSetting) { throw FakeHost.failure("the start has failed") }
      starts += 1
      process = Process(invocation: starts, settings: settings)
    } else if process != nil {
      throw FakeHost.failure("the service is already active, refusing")
    }
    units[name]?.isActive = true
  }

  private mutating func reload(from host: FakeHost) {
    for name in [SystemdUnit.socket, SystemdUnit.passthroughSocket] {
      let addresses = host.configuredAddresses(of: name)
      var unit = units[name] ?? Unit()
      if unit.isActive, unit.addresses != addresses { unit.isDead = true }
      unit.addresses = addresses
      units[name] = addresses.isEmpty && !unit.isActive ? nil : unit
    }
  }
}
