import Configuration
import Sys

/// Checks the state of the real service. The `DiagnosticCheck`s run in a temporary copy of its
/// unit, so they pass even if the service is stopped, or still runs with older settings.
struct ServiceCheck {
  /// How long to wait for a daemon that has just started to find its target. The diagnosis gives
  /// its own discovery the same time.
  private static let targetWaitSeconds = 15
  /// How long to wait for the daemon to accept corrected TLS files. The wait allows for two delays:
  /// the daemon loads files only once they have stopped changing, and reports its status once a
  /// second.
  private static let reloadWaitSeconds = 3

  let host: any Host

  /// Returns the problems found, and no result for a healthy service.
  ///
  /// - Parameter expectsTarget: Whether the diagnosis has found an active node.
  func run(expectsTarget: Bool) throws(CommandError) -> [CheckResult] {
    if expectsTarget { try wait(while: \.reportsNoTarget, seconds: Self.targetWaitSeconds) }
    try wait(while: \.rejectsFiles, seconds: Self.reloadWaitSeconds)
    guard let service = try host.unit(SystemdUnit.service) else { return [] }
    return [try check(service, expectsTarget: expectsTarget), drain(of: service)].compactMap(\.self)
  }

  /// Warns if the daemon is draining. A drain that SIGRTMIN+1 started does not end by itself.
  private func drain(of service: SystemdUnit) -> CheckResult? {
    guard service.isDraining else { return nil }
    return warning(
      "is draining, so it fails the load balancer's health check",
      remedy: "to end the drain, run `systemctl kill -s RTMIN+2 \(service.name)`; if the log has "
        + "worker_stuck, restart the service instead")
  }

  private func check(_ service: SystemdUnit, expectsTarget: Bool) throws(CommandError)
    -> CheckResult?
  {
    if service.rejectsFiles {
      return .fail(
        "service",
        "\(service.name) refuses its changed TLS files, and keeps their previous content; a restart "
          + "would use the files as they are",
        remedy:
          "`journalctl -u \(service.name)` shows the cause. Restore or correct the files, and "
          + "run `systemctl reload \(service.name)`; restart only if the change is meant")
    }
    if expectsTarget, service.reportsNoTarget {
      return warning(
        "has no target, although this diagnosis has found one; its status is: "
          + sanitized(service["StatusText"]),
        remedy: "a changed setting takes effect only at a start: systemctl restart \(service.name)")
    }
    return try checkState(of: service)
  }

  private func wait(while condition: (SystemdUnit) -> Bool, seconds: Int) throws(CommandError) {
    for _ in 0..<seconds {
      guard let service = try host.unit(SystemdUnit.service), condition(service) else { return }
      host.sleep(seconds: 1)
    }
  }

  private func checkState(of service: SystemdUnit) throws(CommandError) -> CheckResult? {
    if service.isStopped, let jobs = try? host.jobs(), jobs.type(for: service.name) != nil,
      let awaited = jobs.unit(awaitedBy: service)
    {
      return warning(
        "is \(service["ActiveState"]), and its start waits for \(awaited)",
        remedy: "see `systemctl list-jobs` and `systemctl status \(awaited)`")
    }
    if service.hasFailed { return failure("has failed (\(service["Result"]))") }
    if service.isRestartingAutomatically {
      let state = "\(service["ActiveState"]) (\(service["SubState"]))"
      return failure("is \(state): it has exited, and systemd is restarting it")
    }
    guard service.isStopped else { return nil }
    let sockets = try host.units(service.socketNames)
    // A stopped service is fine if its socket listens, because the first client starts the service.
    if sockets.contains(where: \.isActive) { return nil }
    let units = sockets.filter(service.uses).map(\.name) + [service.name]
    return warning(
      "is inactive, so this host serves no client",
      remedy: "systemctl start \(units.joined(separator: " "))")
  }

  private func failure(_ problem: String) -> CheckResult {
    let name = SystemdUnit.service
    return .fail(
      "service", "\(name) \(problem)",
      remedy: "fix the cause that `journalctl -u \(name)` shows, and run: systemctl restart \(name)"
    )
  }

  private func warning(_ problem: String, remedy: String) -> CheckResult {
    .warn("service", "\(SystemdUnit.service) \(problem)", remedy: remedy)
  }
}
