import Configuration
import Handover

/// What the running process's settings must allow, for a restart without a drain.
struct QuickRestart {
  let settingsDigest: String
  let hasPassthroughPort: Bool
  let hasActivatedClientPorts: Bool

  /// Nil if they allow it.
  func drainReason(despite permit: RestartPermit) -> DrainReason? {
    if permit != .verifiedBySetup, permit != .settings(digest: settingsDigest) {
      return .changedSettings
    }
    if hasPassthroughPort { return .passthrough }
    if !hasActivatedClientPorts { return .ownSocket }
    return nil
  }
}

extension QuickRestart {
  init(_ running: DaemonConfiguration) {
    self.init(
      settingsDigest: running.settingsDigest, hasPassthroughPort: running.passthrough != nil,
      hasActivatedClientPorts: running.hasActivatedClientPorts)
  }
}
