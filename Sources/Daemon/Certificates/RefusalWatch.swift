import Handover
import Sys
import Telemetry

/// Reads the refusals file, and logs each line once. The file is in `/run`, which is in memory, so
/// reading it does not block the main thread.
struct RefusalWatch {
  private static let interval = Duration.seconds(10)

  private(set) var lines: [String] = []
  private var logged: [String] = []
  private var nextRead = MonotonicTime.zero
  private let path: String
  private let status: Published<TLSStatus>
  private let log: Log

  init(path: String = Refusals.path, status: Published<TLSStatus>, log: Log) {
    self.path = path
    self.status = status
    self.log = log
  }

  /// Call it once a second.
  ///
  /// - Parameter isLogEnabled: while this is false, new lines wait until the log is turned on.
  mutating func tick(at now: MonotonicTime, isLogEnabled: Bool) {
    if now >= nextRead { read(at: now) }
    guard isLogEnabled else { return }
    for line in lines where !logged.contains(line) {
      log.error(.sourceRefused, "a changed source is refused", metadata: ["reason": "\(line)"])
    }
    logged = lines
  }

  mutating func read(at now: MonotonicTime) {
    nextRead = now + Self.interval
    let found = Refusals(readFrom: path).lines
    guard found != lines else { return }
    lines = found
    status.update { $0.rejectedSources = found.count }
  }
}
