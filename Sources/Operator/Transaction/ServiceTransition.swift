/// Works out the `systemctl` commands that bring the service and its sockets from any state to
/// `target`. A transaction uses it to reach the new state, and a rollback to reach the old state.
struct ServiceTransition: Equatable {
  var target: ServiceState
  /// Whether to stop and start the sockets. Changed socket units take effect only after that.
  var reopensSockets = false
  /// Whether the service switches to another unit file, as from a local unit to the packaged one.
  /// The links that enable the units are then recreated.
  var replacesUnit = false

  /// The commands to run before the files change. `systemctl disable` needs the unit's file.
  func commandsBeforeFiles(_ units: [SystemdUnit]) -> [[String]] {
    Self.command("disable", ServiceState(of: units).enabled.filter { !target.enabled.contains($0) })
  }

  /// The commands to run after the files have changed. They do not disturb the running service.
  func commandsAfterFiles(_ units: [SystemdUnit]) -> [[String]] {
    let present = ServiceState(of: units).enabled
    let missing = target.enabled.filter { replacesUnit || !present.contains($0) }
    return [["daemon-reload"]] + Self.command(replacesUnit ? "reenable" : "enable", missing)
  }

  /// Whether the transition enables or disables a unit.
  func changesLinks(_ units: [SystemdUnit]) -> Bool {
    (commandsBeforeFiles(units) + commandsAfterFiles(units)).contains { $0 != ["daemon-reload"] }
  }

  /// The commands that stop and start units.
  func commandsToRun(_ units: [SystemdUnit]) -> [[String]] {
    let service = SystemdUnit.service
    let present = ServiceState(of: units)
    let hasSameSockets =
      present.started.filter { $0 != service } == target.started.filter { $0 != service }
    // If the sockets need no change, leave them open, so that new connections queue during a
    // restart. Restart the service, unless the process that should run is already running.
    if hasSameSockets, !reopensSockets, target.started.contains(service) {
      return target.process != nil && target.process == present.process
        ? [] : [["restart", service]]
    }
    // Otherwise stop every unit first, because a running service cannot receive a new socket.
    let running = units.filter { !$0.isStopped }.map(\.name)
    return Self.command("stop", SystemdUnit.managed.reversed().filter(running.contains))
      + Self.command("start", target.started)
  }

  /// Like `commandsToRun`, but the commands only queue their jobs. No unit is in both `stop` and
  /// `start`, because systemd would replace the unit's stop job with its start job.
  ///
  /// If every unit is stopped, as at boot, this starts the enabled units, as a normal boot would.
  func commandsToQueue(_ units: [SystemdUnit]) -> (stop: [[String]], start: [[String]]) {
    let isBoot = units.allSatisfy(\.isStopped)
    let wanted = isBoot ? target.enabled : target.started
    var restarted = wanted
    if !isBoot {
      let named = commandsToRun(units).flatMap { $0.dropFirst() }
      restarted = wanted.filter(named.contains)
    }
    let unwanted = units.map(\.name).filter { !wanted.contains($0) }
    return (
      Self.command("stop", unwanted).map { $0 + ["--no-block"] },
      Self.command("restart", restarted).map { $0 + ["--no-block"] }
    )
  }

  private static func command(_ verb: String, _ units: [String]) -> [[String]] {
    units.isEmpty ? [] : [[verb] + units]
  }
}

/// The journal stores the fields of `target` and both flags in one flat JSON object.
extension ServiceTransition: Codable {
  private enum CodingKeys: CodingKey {
    case reopensSockets, replacesUnit
  }

  init(from decoder: any Decoder) throws {
    let container = try decoder.container(keyedBy: CodingKeys.self)
    target = try ServiceState(from: decoder)
    reopensSockets = try container.decode(Bool.self, forKey: .reopensSockets)
    replacesUnit = try container.decode(Bool.self, forKey: .replacesUnit)
  }

  func encode(to encoder: any Encoder) throws {
    try target.encode(to: encoder)
    var container = encoder.container(keyedBy: CodingKeys.self)
    try container.encode(reopensSockets, forKey: .reopensSockets)
    try container.encode(replacesUnit, forKey: .replacesUnit)
  }
}
