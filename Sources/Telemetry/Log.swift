package import Logging

/// swift-log's logger, with an `Event` required on every line.
package struct Log: Sendable {
  package typealias Level = Logger.Level
  package typealias Message = Logger.Message
  package typealias Metadata = Logger.Metadata

  package static let eventKey = "event"

  private var logger: Logger

  package init(handler: some LogHandler) {
    logger = Logger(label: "vault-redirector") { _ in handler }
  }

  package static func lines(_ writer: LogWriter, level: Level) -> Log {
    Log(handler: LineHandler(writer: writer, level: level))
  }

  package static var silent: Log { Log(handler: SwiftLogNoOpLogHandler()) }

  package var logLevel: Level {
    get { logger.logLevel }
    set { logger.logLevel = newValue }
  }

  package func log(
    _ level: Level, _ event: Event, _ message: Message, metadata: @autoclosure () -> Metadata = [:]
  ) {
    guard level >= logLevel else { return }
    var metadata = metadata()
    metadata[Self.eventKey] = .string(event.rawValue)
    logger.log(level: level, message, metadata: metadata)
  }

  package func debug(
    _ event: Event, _ message: Message, metadata: @autoclosure () -> Metadata = [:]
  ) {
    log(.debug, event, message, metadata: metadata())
  }

  package func info(_ event: Event, _ message: Message, metadata: @autoclosure () -> Metadata = [:])
  {
    log(.info, event, message, metadata: metadata())
  }

  package func warning(
    _ event: Event, _ message: Message, metadata: @autoclosure () -> Metadata = [:]
  ) {
    log(.warning, event, message, metadata: metadata())
  }

  package func error(
    _ event: Event, _ message: Message, metadata: @autoclosure () -> Metadata = [:]
  ) {
    log(.error, event, message, metadata: metadata())
  }
}

/// Turns the records of swift-log into lines, and passes them to a `LogWriter`.
package struct LineHandler: LogHandler {
  /// Key-value pairs for every line. A record's own value for the same key wins.
  package var metadata: Logging.Logger.Metadata = [:]
  package var logLevel: Logging.Logger.Level
  private let writer: LogWriter

  package init(writer: LogWriter, level: Logging.Logger.Level) {
    self.writer = writer
    logLevel = level
  }

  package subscript(metadataKey key: String) -> Logging.Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  package func log(event: LogEvent) {
    guard writer.isEnabled else { return }
    var merged = metadata.merging(event.metadata ?? [:]) { $1 }
    // This guard drops no line: only `Log` uses this handler, and `Log` always sets the event key.
    let name = merged.removeValue(forKey: Log.eventKey)
    guard let name, let kind = Event(rawValue: "\(name)") else { return }
    var line = LogLine(writer.format, level: event.level, kind, message: "\(event.message)")
    for (key, value) in merged.sorted(by: { $0.key < $1.key }) {
      line.append(key, value.description)
    }
    writer.write(line)
  }
}
