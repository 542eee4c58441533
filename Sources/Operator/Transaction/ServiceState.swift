/// Which of the units in `SystemdUnit.managed` are enabled and started. The property names are JSON
/// keys in the journal.
struct ServiceState: Codable, Equatable {
  var enabled: [String]
  /// The started units, in the order in which they start.
  var started: [String]
  /// systemd's invocation ID of the service's process. A transition to this state can skip the
  /// restart if that process still runs. Nil if the service is not active, or to force a restart.
  var process: String?

  init(of units: [SystemdUnit]) {
    func names(_ isIncluded: (SystemdUnit) -> Bool) -> [String] {
      SystemdUnit.managed.filter { name in units.contains { $0.name == name && isIncluded($0) } }
    }
    enabled = names(\.isEnabled)
    started = names(\.isStarted)
    process = units.first { $0.name == SystemdUnit.service && $0.isActive }?.invocationID
  }
}
