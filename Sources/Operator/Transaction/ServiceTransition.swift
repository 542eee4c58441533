/// How to reach a state of the managed units from any other. A transaction reaches the new state, and
/// a rollback the old state, by the same steps.
struct ServiceTransition: Equatable {
  var target: ServiceState
  /// The sockets stop and start, because only then does a change of their files take effect.
  var reopensSockets = false
  /// Another file becomes the service's unit, so the links that enable it are made anew.
  var replacesUnit = false

  /// Before the files change: `systemctl disable` needs the unit's file.
  func commandsBeforeFiles(_ units: [SystemdUnit]) -> [[String]] {
    Self.command("disable", ServiceState(of: units).enabled.filter { !target.enabled.contains($0) })
  }

  /// After the files have changed. None of these disturbs the running service.
  func commandsAfterFiles(_ units: [SystemdUnit]) -> [[String]] {
    let present = ServiceState(of: units).enabled
    let missing = target.enabled.filter { replacesUnit || !present.contains($0) }
    return [["daemon-reload"]] + Self.command(replacesUnit ? "reenable" : "enable", missing)
  }

  /// Whether one of those commands enables or disables a unit.
  func changesLinks(_ units: [SystemdUnit]) -> Bool {
    (commandsBeforeFiles(units) + commandsAfterFiles(units)).contains { $0 != ["daemon-reload"] }
  }

  /// The commands that stop and start units.
  func commandsToRun(_ units: [SystemdUnit]) -> [[String]] {
    let service = SystemdUnit.service
    let present = ServiceState(of: units)
    let hasSameSockets =
      present.started.filter { $0 != service } == target.started.filter { $0 != service }
    // The sockets stay open, and clients wait there.
    if hasSameSockets, !reopensSockets, target.started.contains(service) {
      return target.process != nil && target.process == present.process
        ? [] : [["restart", service]]
    }
    // A running service takes no new socket.
    let running = units.filter { !$0.isStopped }.map(\.name)
    return Self.command("stop", SystemdUnit.managed.reversed().filter(running.contains))
      + Self.command("start", target.started)
  }

  /// The stops and starts as jobs that nobody waits for. A new job replaces the unit's earlier job,
  /// so no unit is in both lists. At boot, the units that are enabled start, as they would without
  /// a transaction.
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

/// The journal has the state and both flags in one object.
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
