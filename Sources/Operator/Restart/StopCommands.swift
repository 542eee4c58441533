import Configuration
import Sys

/// The unit's two `ExecStop=` commands; see `RestartHandover`. Each prints why a restart drains.
struct StopCommands {
  let environment: [String: String]

  /// Runs as root, which alone can query systemd on a host without D-Bus.
  func checkRestart(on host: LinuxHost) throws(CommandError) {
    guard let handover = RestartHandover(environment: environment) else { return }
    let jobs = Jobs(listed: try host.query(["list-jobs", "--no-legend", "--full"]))
    guard jobs.type(for: SystemdUnit.service) == "restart",
      let service = try host.unit(SystemdUnit.service)
    else { return }
    let check = RestartCheck(service: service, sockets: try host.units(service.socketNames))
    if let obstacle = check.obstacle(beside: jobs) { return try reportDrain(obstacle) }
    if let missing = try MissingPort.all(of: service, on: host).first {
      return try reportDrain("\(missing)")
    }
    try leave(.request, in: handover)
  }

  /// Runs as the service, with the environment file as it is now.
  func tryRestart(arguments: [String]) throws(CommandError) {
    guard let handover = RestartHandover(environment: environment) else { return }
    let isVerified = handover.remove(.verified)
    let isRequested = handover.remove(.request)
    guard isRequested else { return }
    guard environment["CREDENTIALS_DIRECTORY"] == nil else {
      return try reportDrain("systemd loads the new credentials only at the start")
    }
    let next: DaemonConfiguration
    do {
      next = try RestartTrial.checkStart(arguments: arguments, environment: environment)
      if next.drainDelay == .zero { return }
      try RestartTrial.checkTarget(next)
    } catch {
      return try reportDrain("the next process would not serve: \(error)")
    }
    let permit = isVerified ? .verifiedBySetup : RestartPermit(for: next)
    try leave(.permit, text: permit.text, in: handover)
  }

  private func reportDrain(_ reason: String) throws(CommandError) {
    try Console.print("this restart drains: \(reason)\n")
  }

  private func leave(
    _ marker: RestartHandover.Marker, text: String = "", in handover: RestartHandover
  ) throws(CommandError) {
    do { try handover.leave(marker, text: text) } catch {
      try reportDrain("cannot write to the runtime directory: \(error)")
    }
  }
}
