import Sys
import Telemetry

/// Discovery's log, rate-limited because nodes can flap. Infos, warnings and changes of the target
/// each have a limiter, so that one kind cannot hide another. After lines were suppressed, the next
/// line gives their number in `left_out`.
final class DiscoveryLog {
  /// How many lines of each kind may be written at once: enough for a start and several failovers
  /// of the largest cluster. After that, the limit is one line a second.
  static let burst = 200

  private let log: Log
  private let time: TimeSource
  private var infos = LogLimiter(burst: burst, interval: .seconds(1))
  private var warnings = LogLimiter(burst: burst, interval: .seconds(1))
  private var changes = LogLimiter(burst: burst, interval: .seconds(1))
  /// Lines of all kinds that were suppressed since the last written one.
  private var suppressed = 0
  /// Until this time, the warning about rate limiting is not repeated. Each suppressed line moves
  /// the time to when the limiters will have refilled, so one flood causes one warning.
  private var floodEnd = MonotonicTime.zero
  /// The log line for the newest change of the target, if that line was suppressed.
  private var lastChange: (event: Event, message: Log.Message, metadata: Log.Metadata)?

  init(_ log: Log, time: TimeSource) {
    self.log = log
    self.time = time
  }

  /// Debug lines are never suppressed, since all of them are needed to find a fault.
  func debug(_ event: Event, _ message: Log.Message, metadata: Log.Metadata = [:]) {
    log.debug(event, message, metadata: metadata)
  }

  func info(_ event: Event, _ message: Log.Message, metadata: Log.Metadata = [:]) {
    write(.info, event, message, metadata, \.infos)
  }

  func warning(_ event: Event, _ message: Log.Message, metadata: Log.Metadata = [:]) {
    write(.warning, event, message, metadata, \.warnings)
  }

  func error(_ event: Event, _ message: Log.Message, metadata: Log.Metadata = [:]) {
    write(.error, event, message, metadata, \.warnings)
  }

  /// Logs a change of the target. If the line is suppressed and no newer change follows, `catchUp`
  /// writes it later, so that the log's last line about the target is true.
  func change(_ event: Event, _ message: Log.Message, metadata: Log.Metadata = [:]) {
    let isWritten = write(.warning, event, message, metadata, \.changes)
    lastChange = isWritten ? nil : (event, message, metadata)
  }

  /// Logs the first target at the level info, even if the configured level would hide that.
  func firstTarget(_ event: Event, _ message: Log.Message, metadata: Log.Metadata) {
    var log = log
    log.logLevel = .info
    log.info(event, message, metadata: metadata)
    lastChange = nil
  }

  func catchUp() {
    guard let (event, message, metadata) = lastChange else { return }
    if write(.warning, event, message, metadata, \.changes, isRetry: true) { lastChange = nil }
  }

  /// - Returns: false if the line is suppressed.
  @discardableResult
  private func write(
    _ level: Log.Level, _ event: Event, _ message: Log.Message, _ metadata: Log.Metadata,
    _ limiter: ReferenceWritableKeyPath<DiscoveryLog, LogLimiter>, isRetry: Bool = false
  ) -> Bool {
    guard level >= log.logLevel else { return true }
    let now = time.now().monotonic
    if isRetry { suppressed = max(0, suppressed - 1) }
    let isPermitted = self[keyPath: limiter].permit(now) != nil
    guard isPermitted else {
      suppressed += 1
      let isNewFlood = floodEnd <= now
      floodEnd = now + .seconds(Self.burst)
      if isNewFlood {
        log.warning(
          .logRateLimited, "nodes change too often to log every change; see health and metrics")
      }
      return false
    }
    var metadata = metadata
    if suppressed > 0 { metadata["left_out"] = "\(suppressed)" }
    suppressed = 0
    log.log(level, event, message, metadata: metadata)
    return true
  }
}
