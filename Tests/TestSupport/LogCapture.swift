import Logging
import Synchronization
package import Telemetry

/// Collects log lines as `level message key=value …`.
package final class LogCapture: Sendable {
  private let captured = Mutex<[String]>([])

  package init() {}

  package var lines: [String] { captured.withLock { $0 } }

  package func lines(containing text: String) -> [String] { lines.filter { $0.contains(text) } }

  package var log: Log { Log(handler: Handler(capture: self)) }

  fileprivate func append(_ line: String) {
    captured.withLock { $0.append(line) }
  }
}

private struct Handler: LogHandler {
  let capture: LogCapture
  var metadata: Logging.Logger.Metadata = [:]
  var logLevel = Logging.Logger.Level.debug

  subscript(metadataKey key: String) -> Logging.Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) {
    var metadata = event.metadata ?? [:]
    let name = metadata.removeValue(forKey: Log.eventKey) ?? ""
    let pairs = metadata.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
    capture.append(
      (["\(event.level)", "\(name)"] + pairs + ["msg=\(event.message)"]).joined(separator: " "))
  }
}
