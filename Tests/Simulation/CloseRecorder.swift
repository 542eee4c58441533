import Logging
import Synchronization
import Telemetry

/// Records what the frontend logs about closed connections. Operators get no other report of a
/// close.
final class CloseRecorder: Sendable {
  struct Close {
    var connection: UInt64 = 0
    var reason = ""
    var client = ""
    var requests = 0
  }

  private let closes = Mutex<[Close]>([])

  /// Returns the closes that were logged since the last call.
  func takeCloses() -> [Close] {
    closes.withLock { closes in
      if closes.isEmpty { return [] }
      defer { closes.removeAll(keepingCapacity: true) }
      return closes
    }
  }

  fileprivate func add(_ close: Close) { closes.withLock { $0.append(close) } }

  var log: Log { Log(handler: RecordingHandler(recorder: self)) }
}

/// Records the lines about closed connections and ignores all others.
private struct RecordingHandler: LogHandler {
  let recorder: CloseRecorder
  var metadata: Logger.Metadata = [:]
  var logLevel = Logger.Level.debug

  init(recorder: CloseRecorder) { self.recorder = recorder }

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) {
    guard let fields = event.metadata, fields[Log.eventKey] == "connection_closed" else {
      return
    }
    var close = CloseRecorder.Close()
    for (key, value) in fields {
      switch key {
      case "conn": close.connection = UInt64(value.description) ?? 0
      case "reason": close.reason = value.description
      case "client": close.client = value.description
      case "requests": close.requests = Int(value.description) ?? 0
      default: break
      }
    }
    recorder.add(close)
  }
}
