import Sys
import Synchronization
import TLS
import Telemetry

/// The metrics of certificates, CRLs and their reloads. `CredentialThread` writes them;
/// any worker can read them for `/metrics`.
final class CredentialMetrics: Sendable {
  /// The maximum number of certificates of each role, and of CRLs. A file can have
  /// hundreds of CAs; those that expire first are exported.
  private static let samplesMax = 32
  /// The most bytes of a label, because the length of a response is limited, and those of a name and
  /// of a serial number are not.
  private static let labelBytesMax = 96

  private struct State {
    var expiring: [Expiring]
    var warnings: [TLSWarning] = []
    var ticketKeysModified: Int64?
    var successes = 0
    var failures = 0
    var consecutiveFailures = 0
    var lastReload = WallClock.now()
    var ticketRotations = 0
  }

  private let state: Mutex<State>

  /// Starts with the files that were loaded first.
  ///
  /// - Parameter ticketKeysModified: when the ticket key file was last written, in seconds since
  ///   1970-01-01T00:00:00Z; nil without such a file.
  init(_ expiring: [Expiring], ticketKeysModified: Int64?) {
    state = Mutex(State(expiring: expiring, ticketKeysModified: ticketKeysModified))
  }

  /// Records a reload.
  ///
  /// - Parameter failed: true if a file could not be used.
  func reloaded(_ expiring: [Expiring], ticketKeysModified: Int64?, failed: Bool) {
    state.withLock { state in
      state.expiring = expiring
      state.ticketKeysModified = ticketKeysModified
      if failed {
        state.failures += 1
        state.consecutiveFailures += 1
      } else {
        state.successes += 1
        state.consecutiveFailures = 0
        state.lastReload = WallClock.now()
      }
    }
  }

  /// Whether the last reload has failed, so that a file's old content is in effect.
  var hasFailed: Bool { state.withLock { $0.consecutiveFailures > 0 } }

  /// What was wrong with the files in effect at the last check, without expiries.
  var warnings: [TLSWarning] {
    get { state.withLock { $0.warnings } }
    set { state.withLock { $0.warnings = newValue } }
  }

  /// Records that session tickets are encrypted with a new key.
  func rotatedTicketKeys() {
    state.withLock { $0.ticketRotations += 1 }
  }

  /// The metrics as they are now.
  func families() -> [MetricFamily] {
    let state = self.state.withLock { $0 }
    return Self.certificateFamilies(state.expiring) + Self.listFamilies(state.expiring) + [
      MetricFamily(
        "tls_reloads_total", .counter, help: "Attempts to reload TLS files.",
        [
          MetricSample(Double(state.successes), [("result", "success")]),
          MetricSample(Double(state.failures), [("result", "failure")]),
        ]),
      MetricFamily(
        "tls_reload_consecutive_failures", .gauge,
        help: "Failed attempts to reload TLS files since the last successful one.",
        [MetricSample(Double(state.consecutiveFailures))]),
      MetricFamily(
        "tls_last_reload_timestamp_seconds", .gauge,
        help: "Unix time of the last successful load of all TLS files.",
        [MetricSample(Double(state.lastReload))]),
      MetricFamily(
        "tls_ticket_key_rotations_total", .counter, help: "Session ticket key rotations.",
        [MetricSample(Double(state.ticketRotations))]),
    ]
      + (state.ticketKeysModified.map { modified in
        [
          MetricFamily(
            "tls_ticket_keys_modified_timestamp_seconds", .gauge,
            help: "Modification time of --ticket-key-file.", [MetricSample(Double(modified))])
        ]
      } ?? [])
  }

  static func certificateFamilies(_ expiring: [Expiring]) -> [MetricFamily] {
    let selected = Expiring.Role.allCases.flatMap { role in
      first(expiring) { one in
        guard case .certificate(role, _, let facts) = one else { return nil }
        return [
          ("cn", (facts.commonName ?? "").clipped(to: labelBytesMax)),
          ("serial", facts.serial.clipped(to: labelBytesMax)), ("key", facts.key),
          ("role", role.rawValue),
        ]
      }
    }
    return [
      gauge(
        "tls_certificate_not_after_timestamp_seconds", "Certificate expiry time.", selected, \.end),
      gauge(
        "tls_certificate_not_before_timestamp_seconds", "Start of certificate validity.", selected,
        \.start
      ),
      gauge(
        "tls_certificate_lifetime_seconds", "Certificate validity period.", selected,
        \.lifetimeSeconds),
    ]
  }

  private static func listFamilies(_ expiring: [Expiring]) -> [MetricFamily] {
    let selected = first(expiring) { one in
      guard case .revocationList(_, let issuer, _, _) = one else { return nil }
      return [("issuer", issuer.clipped(to: labelBytesMax))]
    }
    if selected.isEmpty { return [] }
    return [
      gauge(
        "tls_crl_next_update_timestamp_seconds",
        "CRL expiry time (nextUpdate), after which the issuer's clients are rejected.", selected,
        \.end),
      gauge(
        "tls_crl_last_update_timestamp_seconds", "CRL issue time (thisUpdate).", selected,
        \.start),
      gauge(
        "tls_crl_lifetime_seconds", "CRL validity period.", selected, \.lifetimeSeconds
      ),
    ]
  }

  private static func gauge(
    _ name: String, _ help: String, _ selected: [(Expiring, Labels)], _ value: (Expiring) -> Int64
  ) -> MetricFamily {
    MetricFamily(name, .gauge, help: help, selected.map { MetricSample(Double(value($0)), $1) })
  }

  private typealias Labels = [(name: String, value: String)]

  /// Selects the entries that have labels, those that expire first. Of entries with the same
  /// labels, only one is selected, because Prometheus accepts no sample twice in a scrape.
  private static func first(
    _ expiring: [Expiring], _ labels: (Expiring) -> Labels?
  ) -> [(Expiring, Labels)] {
    var seen: Set<[String]> = []
    var selected: [(Expiring, Labels)] = []
    for one in expiring.sorted(by: { $0.end < $1.end }) where selected.count < samplesMax {
      guard let labels = labels(one), seen.insert(labels.map(\.value)).inserted else { continue }
      selected.append((one, labels))
    }
    return selected
  }
}
