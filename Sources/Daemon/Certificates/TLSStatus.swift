import Discovery
import Sys
import TLS
import Telemetry

/// What `TLSReloader` publishes for metrics, the status page and process health.
struct TLSStatus: Sendable {
  /// The maximum number of certificates of each role, and of CRLs, in the metrics. A file can have
  /// hundreds of CAs; those that expire first are exported.
  private static let samplesMax = 32
  /// Metric labels are clipped to this length, so that long names and serial numbers cannot exceed
  /// the response's size limit.
  private static let labelBytesMax = 96

  /// The certificates and CRLs of the TLS listeners; nil without one.
  var listener: [Expiring]?
  /// The certificates for outgoing connections: our client certificates, the CA of Consul that
  /// expires last, and the nodes' CA that expires last. A replaced file is noticed within a minute,
  /// or at once on SIGHUP.
  ///
  /// A CA is listed only if it is configured, and is used to verify TLS connections. So the nodes'
  /// CA is missing if probes are off, verification is skipped, or every `--vault-addr` or
  /// `--vault-seed` is `http://`.
  var outbound: [Expiring] = []
  /// Warnings about the loaded TLS files, except those about expiry.
  var warnings: [TLSWarning] = []
  var rejections: [CertificateVerdict.Rejection] = []
  /// When the ticket key file was last written, in Unix time; nil without one.
  var ticketKeysModified: Int64?
  var ticketRotations = 0
  /// The number of lines in the refusals file; nil until that file has had a line.
  var rejectedSources: Int?
  /// The unusable files for Consul or the nodes.
  var outboundFaults: [FileFault] = [] { didSet { noteFileProblems() } }
  /// Whether the `credentials` thread, which reads the TLS files, hangs.
  var isStuck = false { didSet { noteFileProblems() } }
  /// Whether `fileProblems` has ever had an entry. Without a TLS listener, the metrics omit
  /// `tls_reload_consecutive_failures` until the first problem. This flag keeps the metric
  /// afterwards, so that it returns to 0 instead of vanishing.
  private(set) var hasHadFileProblems = false
  private(set) var successes = 0
  private(set) var failures = 0
  private(set) var consecutiveFailures = 0
  private(set) var lastReload = WallClock.now()

  var expiring: [Expiring] { (listener ?? []) + outbound }

  /// Whether the last reload failed, so that a file's old content is still in effect.
  var hasFailedReload: Bool { consecutiveFailures > 0 }

  /// One sentence for each problem, for the status page and `systemctl status`.
  var fileProblems: [String] {
    let stuck = "Reading a file is blocked, so no certificate is reloaded: look for a hung mount"
    let faults = outboundFaults.map { fault in
      let effect = fault.failsStart ? "The next start would fail" : "A file is unusable"
      let inUse = fault.hasEarlierContent ? ". The earlier content is still in use" : ""
      return "\(effect): \(fault.error.message)\(inUse)"
    }
    return (isStuck ? [stuck] : []) + faults
  }

  private mutating func noteFileProblems() {
    if !fileProblems.isEmpty { hasHadFileProblems = true }
  }

  /// - Parameter isRequested: whether SIGHUP caused the reload. If the refusals file lists a source
  ///   file, a requested reload counts in `failures` even if all files loaded. The signal's sender
  ///   expected the rejected file to be served.
  mutating func countReload(failed: Bool, isRequested: Bool = false) {
    consecutiveFailures = failed ? consecutiveFailures + 1 : 0
    if failed || (isRequested && rejectedSources ?? 0 > 0) {
      failures += 1
    } else {
      successes += 1
      lastReload = WallClock.now()
    }
  }

  private var failuresFamily: MetricFamily {
    MetricFamily(
      "tls_reload_consecutive_failures", .gauge,
      help: "Failed attempts to reload TLS files since the last successful one, plus refused "
        + "sources, plus unusable files for Consul or the nodes, plus 1 while a read is blocked.",
      [MetricSample(Double(consecutiveFailures + (rejectedSources ?? 0) + fileProblems.count))])
  }

  var families: [MetricFamily] {
    guard let listener else {
      let hasHadFailures = rejectedSources != nil || hasHadFileProblems
      return Self.certificateFamilies(expiring) + (hasHadFailures ? [failuresFamily] : [])
    }
    return Self.certificateFamilies(expiring) + Self.crlFamilies(listener) + [
      MetricFamily(
        "tls_reloads_total", .counter, help: "Attempts to reload TLS files.",
        [
          MetricSample(Double(successes), [("result", "success")]),
          MetricSample(Double(failures), [("result", "failure")]),
        ]),
      failuresFamily,
      MetricFamily(
        "tls_last_reload_timestamp_seconds", .gauge,
        help: "Unix time of the last successful load of all TLS files.",
        [MetricSample(Double(lastReload))]),
      MetricFamily(
        "tls_ticket_key_rotations_total", .counter, help: "Session ticket key rotations.",
        [MetricSample(Double(ticketRotations))]),
    ]
      + (ticketKeysModified.map { modified in
        [
          MetricFamily(
            "tls_ticket_keys_modified_timestamp_seconds", .gauge,
            help: "Modification time of --ticket-key-file.", [MetricSample(Double(modified))])
        ]
      } ?? [])
  }

  private static func certificateFamilies(_ expiring: [Expiring]) -> [MetricFamily] {
    let selected = Expiring.Role.allCases.flatMap { role in
      first(expiring) { one in
        guard let (ownRole, facts) = one.certificate, ownRole == role else { return nil }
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

  private static func crlFamilies(_ expiring: [Expiring]) -> [MetricFamily] {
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

  /// Selects the `samplesMax` entries that expire first, skipping those for which `labels` is nil.
  /// Of entries with equal labels, only one is selected, because Prometheus rejects duplicate
  /// samples.
  private static func first(
    _ expiring: [Expiring], _ labels: (Expiring) -> Labels?
  ) -> [(Expiring, Labels)] {
    var seen: Set<[String]> = []
    var selected: [(Expiring, Labels)] = []
    for one in expiring.sorted(by: { $0.end < $1.end }) where selected.count < samplesMax {
      guard let labels = labels(one) else { continue }
      let isNew = seen.insert(labels.map(\.value)).inserted
      if isNew { selected.append((one, labels)) }
    }
    return selected
  }
}
