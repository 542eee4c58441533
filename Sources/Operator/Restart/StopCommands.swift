import Configuration
import Handover
import Sys

/// The unit's two `ExecStop=` commands; see `RestartHandover`. Each leaves its marker, or prints why
/// the restart drains.
struct StopCommands {
  let environment: [String: String]
  let host: any Host

  /// Runs as root, which alone can query systemd on a host without D-Bus.
  ///
  /// - Returns: nil if a quick restart is still possible, or if this is a stop.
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

  /// Runs as the service, with the environment file as it is now.
  ///
  /// - Returns: nil if it has left a permit, or if the first command has left no request.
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

  /// - Returns: nil if the marker is written.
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
