import Configuration
import Handover
import Sys

/// The two `ExecStop=` commands that decide whether a restart can be quick. `OperatorCommand` runs
/// them, before systemd sends SIGTERM to the daemon.
///
/// `check-restart` examines the unit with `RestartCheck`, and `try-restart` then tests the next
/// start with `RestartTrial`. Each check that passes leaves a *marker* file for the next step (see
/// `RestartHandover`). A check that fails prints why the restart will drain.
struct StopCommands {
  let environment: [String: String]
  let host: any Host

  /// `check-restart`: if the unit allows a quick restart, writes the `request` marker file for
  /// `try-restart`. It runs as root, because only root can query systemd on a host without D-Bus.
  ///
  /// - Returns: Why the restart drains. Nil if it may still be quick, or if this is only a stop.
  @discardableResult
  func checkRestart() -> DrainReason? {
    do {
      let jobs = try host.jobs()
      guard jobs.type(for: SystemdUnit.service) == "restart",
        let service = try host.unit(SystemdUnit.service)
      else { return nil }
      let check = RestartCheck(service: service, sockets: try host.units(service.socketNames))
      let reason =
        try check.drainReason(beside: jobs)
        ?? MissingPort.all(of: service, on: host).first?.drainReason
      return report(reason ?? leave(.request))
    } catch {
      return report(.systemdQueryFailed("\(error)"))
    }
  }

  /// `try-restart`: if the next daemon would start and find a target, writes the permit file that
  /// allows a quick restart. It runs as the service's user, with the environment file as it is now.
  ///
  /// - Returns: Why the restart drains. Nil if the permit was written, or if `check-restart` has
  ///   not requested a quick restart.
  @discardableResult
  func tryRestart(arguments: [String]) -> DrainReason? {
    guard let handover = RestartHandover(environment: environment) else { return nil }
    let isVerified = host.remove(.verified, from: handover)
    let isRequested = host.remove(.request, from: handover)
    guard isRequested else { return nil }
    guard environment["CREDENTIALS_DIRECTORY"] == nil else { return report(.credentials) }
    let next: DaemonConfiguration
    do {
      next = try RestartTrial.checkStart(arguments: arguments, environment: environment)
      if next.drainDelay == .zero { return report(.noDrainDelay) }
      try RestartTrial.checkTarget(next, within: RestartTrial.discoveryTimeLimit, on: host)
    } catch {
      return report(.nextWouldNotServe("\(error)"))
    }
    let permit: RestartPermit =
      isVerified ? .verifiedBySetup : .settings(digest: next.settingsDigest)
    return report(leave(.permit, text: permit.text))
  }

  private func report(_ reason: DrainReason?) -> DrainReason? {
    if let reason { host.say("\(DrainReason.heading): \(reason)") }
    return reason
  }

  /// Writes the marker. Returns nil on success, and otherwise the failure as a reason to drain.
  private func leave(_ marker: RestartHandover.Marker, text: String = "") -> DrainReason? {
    guard let handover = RestartHandover(environment: environment) else {
      return .markerNotWritten("the unit has no RuntimeDirectory=")
    }
    do {
      try host.leave(marker, text: text, in: handover)
      return nil
    } catch {
      return .markerNotWritten("\(error)")
    }
  }
}
