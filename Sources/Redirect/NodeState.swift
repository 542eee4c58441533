/// A node's probe result, or else its state in Consul. The raw value appears in JSON, metrics and
/// the log.
package enum NodeState: String, Sendable {
  case active, standby, sealed, uninitialized, removed
  case performanceStandby = "performance-standby"
  case disasterRecoverySecondary = "dr-secondary"
  case standbyWithoutActive = "standby-without-active"
  /// A check in Consul is critical.
  case critical
  /// Its response is not Vault's.
  case unexpected
  /// It refuses connections.
  case refusing
  /// Its certificate cannot be verified.
  case untrusted
  /// It requires a client certificate, or rejects ours.
  case unauthorized
  /// A rate-limit quota refuses its probes.
  case rateLimited = "rate-limited"
  case unreachable, unknown
}
