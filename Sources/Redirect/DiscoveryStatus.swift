package import Sys

/// The state of discovery, for health checks, metrics and the log. Redirects do not depend on it.
package struct DiscoveryStatus: Equatable, Sendable {
  package enum Source: String, Sendable {
    case consul, probe, seed
  }

  package enum State: String, Sendable {
    /// No response yet.
    case starting
    /// The last attempt succeeded.
    case current
    /// The last attempt failed, or its response was incomplete or old, or discovery itself hangs.
    /// What was known before stays in use.
    case silent
    /// No response for longer than the stale limit. What was known before is not used any more.
    case expired
  }

  package var source: Source
  package var state: State
  /// When the member source last responded.
  package var lastSuccess: Moment?
  /// When the member source, or the target itself, last confirmed the published state.
  package var lastKnown: Moment?
  /// When `lastKnown` becomes older than `--stale-limit`; nil without a limit or a confirmation.
  package var staleAt: MonotonicTime?
  /// Why the last attempt failed, or what was unusual about the last response. Discovery passes
  /// the text through `sanitized`, so it is one short line without query strings.
  package var lastError: String?
  /// Consul's index in the last response, if it had one.
  package var index: UInt64?
  /// The known nodes, in a fixed order.
  package var nodes: [NodeReport] = []
  package var warnings: [DiscoveryWarning] = []
  /// The target's IP addresses, as far as they are known.
  package var targetAddresses: [String] = []
  /// Why there is no `Route` to the target.
  package var routeError: String?
  /// Whether a node is probed before it becomes the target.
  package let isVerified: Bool

  package init(
    source: Source, state: State = .starting, lastError: String? = nil, isVerified: Bool = true
  ) {
    self.isVerified = isVerified
    self.source = source
    self.state = state
    self.lastError = lastError
  }
}
