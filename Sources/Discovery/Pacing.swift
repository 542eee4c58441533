import Sys
import Telemetry

/// The waits between failed attempts. The first retry is immediate, since most failures are
/// kept-alive connections that have ended. The next waits for a random time of up to 250 ms; this
/// limit doubles with each failure, up to 15 s. It never gives up.
struct Backoff {
  private static let base = Duration.milliseconds(250)
  static let limit = Duration.seconds(15)
  /// For an agent that refuses connections: it is restarting, and costs nothing to ask.
  static let refusedLimit = Duration.seconds(2)

  /// Failures since the last success.
  private var failures = 0

  /// Counts a failure.
  ///
  /// - Parameters:
  ///   - random: a number in 0..<1.
  ///   - limit: the upper bound of the wait.
  /// - Returns: the wait before the next attempt.
  mutating func fail(random: Double, limit: Duration = Self.limit) -> Duration {
    failures += 1
    guard failures > 1 else { return .zero }
    let most = Self.base * (1 << min(failures - 2, 16))
    return min(limit, most) * random
  }

  mutating func succeed() {
    failures = 0
  }
}

/// Allows a burst, and then one action per `refill`. It limits the queries to a Consul whose index
/// changes with every write, and to a server that does not block.
struct TokenBucket {
  private let capacity: Int
  /// The time after which one token comes back.
  private let refill: Duration
  /// When the bucket is full again; not in the future if it is full now.
  private var fullAt = MonotonicTime.zero

  init(capacity: Int, refill: Duration) {
    self.capacity = capacity
    self.refill = refill
  }

  func isFull(now: MonotonicTime) -> Bool { fullAt <= now }

  /// Takes a token if there is one.
  ///
  /// - Returns: nil if a token was taken, else when there will be one.
  mutating func take(now: MonotonicTime) -> MonotonicTime? {
    let next = max(fullAt, now) + refill
    let allowedAt = next - refill * capacity
    guard allowedAt <= now else { return allowedAt }
    fullAt = next
    return nil
  }
}

/// A log for events that peers can cause as often as they like: up to `linesAtOnce` lines at once,
/// then one a second. Warnings and errors are counted apart, and so are changes of the active node,
/// so that nobody can hide them among other lines. It says once that lines are left out; each later
/// line has their number in `left_out`.
final class PacedLog {
  /// Enough for a start and several failovers of a cluster with as many nodes as are asked.
  static let linesAtOnce = 200

  private let log: Log
  private let time: TimeSource
  private var infos = TokenBucket(capacity: linesAtOnce, refill: .seconds(1))
  private var warnings = TokenBucket(capacity: linesAtOnce, refill: .seconds(1))
  private var changes = TokenBucket(capacity: linesAtOnce, refill: .seconds(1))
  /// The newest change of the active node, if it was left out.
  private var newestChange: (event: Event, message: Log.Message, metadata: Log.Metadata)?
  /// Lines left out since the last written one; nil while none are.
  private var leftOut: Int?

  init(_ log: Log, time: TimeSource) {
    self.log = log
    self.time = time
  }

  /// Debug lines are never left out, since all of them are needed to find a fault.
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

  /// Logs a change of the active node. If it is left out and no other follows, `catchUp` writes it:
  /// the log's last word about the active node is true.
  func change(_ event: Event, _ message: Log.Message, metadata: Log.Metadata = [:]) {
    let isWritten = write(.warning, event, message, metadata, \.changes)
    newestChange = isWritten ? nil : (event, message, metadata)
  }

  /// Logs the first active node. That is no warning, but it is written at every level.
  func firstNode(_ event: Event, _ message: Log.Message, metadata: Log.Metadata) {
    var log = log
    log.logLevel = .info
    log.info(event, message, metadata: metadata)
    newestChange = nil
  }

  /// Writes the change that was left out last, if there is room for it now.
  func catchUp() {
    guard let newestChange else { return }
    leftOut = leftOut.map { $0 - 1 }
    change(newestChange.event, newestChange.message, metadata: newestChange.metadata)
  }

  /// - Returns: false if the line is left out.
  @discardableResult
  private func write(
    _ level: Log.Level, _ event: Event, _ message: Log.Message, _ metadata: Log.Metadata,
    _ allowance: ReferenceWritableKeyPath<PacedLog, TokenBucket>
  ) -> Bool {
    // Lines below the log level do not use up the allowance.
    guard level >= log.logLevel else { return true }
    let now = time.now().monotonic
    let isCalm = [infos, warnings, changes].allSatisfy { $0.isFull(now: now) }
    guard self[keyPath: allowance].take(now: now) == nil else {
      if leftOut == nil {
        log.warning(
          .logRateLimited, "nodes change too often to log every change; see health and metrics")
      }
      leftOut = (leftOut ?? 0) + 1
      return false
    }
    var metadata = metadata
    if let count = leftOut {
      if count > 0 { metadata["left_out"] = "\(count)" }
      leftOut = isCalm ? nil : 0
    }
    log.log(level, event, message, metadata: metadata)
    return true
  }
}
