/// Which of the managed units are enabled and started. Its properties are JSON keys of the journal.
struct ServiceState: Codable, Equatable {
  var enabled: [String]
  /// In the order in which they start.
  var started: [String]
  /// The process that may keep running, by its invocation ID; nil if the service has to restart.
  var process: String?

  /// The state that these units are in.
  init(of units: [SystemdUnit]) {
    func names(_ isIncluded: (SystemdUnit) -> Bool) -> [String] {
      SystemdUnit.managed.filter { name in units.contains { $0.name == name && isIncluded($0) } }
    }
    enabled = names(\.isEnabled)
    started = names(\.isStarted)
    process = units.first { $0.name == SystemdUnit.service && $0.isActive }?.invocationID
  }
}
