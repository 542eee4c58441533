import Synchronization
import Sys
import TLS
import Telemetry

/// The client certificates for connections to Consul and to Vault. libcurl reads their
/// files for each connection. This type warns before they expire, because no node is found after
/// that.
final class OutboundCertificates: Sendable {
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
      CredentialMetrics.certificateFamilies(expiring)
    }
  }

  /// What the files had when they could last be read.
  var expiring: [Expiring] { state.withLock { $0.expiring.values.flatMap(\.self) } }

  /// Reads the files. Call it every minute, on the thread on which libcurl reads them, too.
  func check() {
    for file in files {
      // Discovery logs why a file is unusable. Its last known dates are kept.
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
