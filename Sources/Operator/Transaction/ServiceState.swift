import Configuration

/// A state of the managed units, and how to reach it from any other. A transaction reaches the new
/// one, and a rollback the old one, by the same steps.
struct ServiceState: Codable, Equatable {
  var enabled: [String]
  /// In the order in which they start.
  var started: [String]
  /// The process that may keep running, by its invocation ID; nil if the service has to restart.
  var process: String?
  /// A socket unit's file changes, which takes effect only when it starts.
  var reopensSockets = false
  /// Another file becomes the service's unit, so the links that enable it are made anew.
  var replacesUnit = false

  /// The state that these units are in.
  init(of units: [SystemdUnit]) {
    func names(_ isIncluded: (SystemdUnit) -> Bool) -> [String] {
      SystemdUnit.managed.filter { name in units.contains { $0.name == name && isIncluded($0) } }
    }
    enabled = names(\.isEnabled)
    started = names(\.isStarted)
    process = units.first { $0.name == SystemdUnit.service && $0.isActive }?.invocationID
  }

  /// Before the files change: `systemctl disable` needs the unit's file.
  func commandsBeforeFiles(_ units: [SystemdUnit]) -> [[String]] {
    Self.command("disable", ServiceState(of: units).enabled.filter { !enabled.contains($0) })
  }

  /// After the files have changed. None of these disturbs the running service.
  func commandsAfterFiles(_ units: [SystemdUnit]) -> [[String]] {
    let present = ServiceState(of: units).enabled
    let missing = enabled.filter { replacesUnit || !present.contains($0) }
    return [["daemon-reload"]] + Self.command(replacesUnit ? "reenable" : "enable", missing)
  }

  /// The commands that stop and start units.
  func commandsToRun(_ units: [SystemdUnit]) -> [[String]] {
    let service = SystemdUnit.service
    let present = ServiceState(of: units)
    let hasSameSockets =
      present.started.filter { $0 != service } == started.filter { $0 != service }
    // The sockets stay open, and clients wait there.
    if hasSameSockets, !reopensSockets, started.contains(service) {
      return process != nil && process == present.process ? [] : [["restart", service]]
    }
    // A running service takes no new socket.
    let running = units.filter { !$0.isStopped }.map(\.name)
    return Self.command("stop", SystemdUnit.managed.reversed().filter(running.contains))
      + Self.command("start", started)
  }

  /// The same as jobs that nobody waits for. A unit's job replaces its earlier one, so no unit is in
  /// both lists. At boot, the units that are enabled start, as they would without a transaction.
  func commandsToQueue(_ units: [SystemdUnit]) -> (stop: [[String]], start: [[String]]) {
    let isBoot = units.allSatisfy(\.isStopped)
    let wanted = isBoot ? enabled : started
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
