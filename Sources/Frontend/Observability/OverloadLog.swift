import Sys
import Telemetry

/// Logs the start and the end of each overload of one worker, and nothing in between.
struct OverloadLog {
  /// An overload is over once the handshake queue has not been congested, and no handshake has been
  /// lost to overload, for this long.
  private static let recoveryTime: Duration = .seconds(10)

  private let log: Log
  private var lastShed: UInt64 = 0
  private var current: (shedBefore: UInt64, lastSeen: MonotonicTime)?

  init(_ log: Log) {
    self.log = log
  }

  /// - Parameter shed: how many handshakes the worker has lost to overload since its start.
  mutating func update(isCongested: Bool, shed: UInt64, now: MonotonicTime) {
    if isCongested || shed > lastShed {
      if current == nil {
        log.warning(
          .overloadStarted,
          isCongested
            ? "TLS handshake queue is congested; serving the newest first"
            : "shedding TLS handshakes"
        )
      }
      current = (current?.shedBefore ?? lastShed, now)
      lastShed = shed
    } else if let current, now - current.lastSeen >= Self.recoveryTime {
      finish(shed: shed)
    }
  }

  mutating func finish(shed: UInt64) {
    guard let (shedBefore, _) = current else { return }
    current = nil
    log.warning(
      .overloadEnded, "TLS handshake queue has recovered",
      metadata: ["clients_lost": "\(shed - shedBefore)"])
  }
}
