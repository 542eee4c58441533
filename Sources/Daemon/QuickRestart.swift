import Configuration
import Handover
import Redirect
import Serving
import Sys

/// The daemon's part of a restart without a drain, once it has a permit.
struct QuickRestart {
  let settingsDigest: String
  let hasPassthroughPort: Bool
  let hasActivatedClientPorts: Bool

  /// Begins the stop, unless there is a reason to drain. The caller wakes the loops.
  ///
  /// - Returns: that reason.
  func begin(
    _ permit: RestartPermit, destination: Destination, _ lifecycle: Lifecycle,
    _ schedule: StopSchedule
  ) -> DrainReason? {
    if permit != .verifiedBySetup, permit != .settings(digest: settingsDigest) {
      return .changedSettings
    }
    if hasPassthroughPort { return .passthrough }
    if !hasActivatedClientPorts { return .ownSocket }
    if destination.suspicion == .lasting { return .failover }
    // The next process has a target. If this process has none, its held requests wait in vain.
    let hasBegun = lifecycle.restart(schedule, keepsHolds: destination.node != nil)
    return hasBegun ? nil : .drainHasBegun
  }
}

extension QuickRestart {
  init(_ running: DaemonConfiguration) {
    self.init(
      settingsDigest: running.settingsDigest, hasPassthroughPort: running.passthrough != nil,
      hasActivatedClientPorts: running.hasActivatedClientPorts)
  }
}
