import Synchronization
import Sys
import TLS
import Telemetry

/// Warns before certificates and revocation lists expire, and when they have.
struct ExpiryWarnings {
  /// The stages at the last check.
  private var warnedStages: [Expiring: ExpiryStage] = [:]

  /// Logs one line when a third of a lifetime is left, one when a sixth is left, and one at the
  /// end. If the clock was ahead and is set back, the warnings come again at their time.
  mutating func warn(of expiring: [Expiring], in log: Log) {
    let now = WallClock.now()
    var stages: [Expiring: ExpiryStage] = [:]
    for one in Set(expiring) {
      let stage = one.stage(at: now)
      stages[one] = stage
      if stage > warnedStages[one] ?? .farOff { log.warning(one, stage) }
    }
    warnedStages = stages
  }
}

/// The certificates that this program shows to Consul and to Vault's nodes. libcurl reads their
/// files for each connection. This type warns before they expire, because no node is found after
/// that.
final class ShownCertificates: Sendable {
  private let files: Set<String>
  private let log: Log
  private let logWriter: LogWriter
  private let state = Mutex((warnings: ExpiryWarnings(), expiring: [String: [Expiring]]()))

  /// Reads no file yet.
  init(_ files: Set<String>, log: Log, logWriter: LogWriter, metrics: MetricsRegistry) {
    self.files = files
    self.log = log
    self.logWriter = logWriter
    if files.isEmpty { return }
    metrics.register { [self] in
      CredentialCounts.certificateFamilies(expiring)
    }
  }

  /// What the files had when they could last be read.
  var expiring: [Expiring] { state.withLock { $0.expiring.values.flatMap(\.self) } }

  /// Reads the files. Call it every minute, on the thread on which libcurl reads them, too.
  func check() {
    for file in files {
      // Discovery tells why libcurl cannot use a file. One that it still takes keeps its dates.
      guard let found = try? Expiring.outbound(in: file) else { continue }
      state.withLock { $0.expiring[file] = found }
    }
    let expiring = expiring
    state.withLock { state in
      // While the log is off, nobody would see a warning, so it comes later.
      if logWriter.isEnabled { state.warnings.warn(of: expiring, in: log) }
    }
  }
}

extension Log {
  /// Warns that something expires soon or has expired.
  fileprivate func warning(_ one: Expiring, _ stage: ExpiryStage) {
    let isOver = stage == .ended
    let end = "\(WallClock.text(one.end))"
    switch one {
    case .certificate(let role, let path, let facts):
      warning(
        isOver ? .certificateExpired : .certificateExpiring,
        isOver ? "certificate has expired" : "certificate expires soon",
        metadata: [
          "role": "\(role.rawValue)", "subject": "\(facts.subject)", "serial": "\(facts.serial)",
          "expires": "\(end)", "file": "\(path)",
        ])
    case .revocationList(let path, let issuer, _, _):
      warning(
        isOver ? .crlExpired : .crlExpiring,
        isOver
          ? "revocation list has expired: without another one, its issuer's clients are refused"
          : "revocation list expires soon",
        metadata: ["issuer": "\(issuer)", "expires": "\(end)", "file": "\(path)"])
    }
  }
}
