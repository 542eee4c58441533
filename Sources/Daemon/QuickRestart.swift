import Configuration
import Handover

/// Decides whether the running process's settings allow a restart without a drain.
struct QuickRestart {
  let settingsDigest: String
  let hasPassthroughPort: Bool
  let hasActivatedClientPorts: Bool

  /// Why the process must drain although a permit file allows a quick restart; nil if its settings
  /// allow that restart too.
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
