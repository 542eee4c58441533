import Sys
import TLS
import Telemetry

/// Replaces the keys of session tickets every 12 hours. With `--ticket-key-state` they are also in
/// a file, from which the next process loads them.
///
/// A problem with the file stops neither startup nor a rotation. It only costs clients a full
/// handshake after a restart. One line is logged, and the file is tried again every minute.
struct TicketKeyRotation {
  private static let retryTime: Duration = .seconds(60)

  /// The keys. A rotation changes this object's content, and never replaces the object.
  let ring: TicketKeyRing
  private let path: String?
  private let log: Log
  private let logWriter: LogWriter
  private var nextRotation: MonotonicTime
  /// When to write the file; nil if the file is up to date, or none is configured.
  private var nextWrite: MonotonicTime?
  /// Why the file's keys could not be loaded. It is cleared after the first attempt to write the
  /// file.
  private var loadError: TLSError?
  /// Why the file could not be written at the last attempt, if that was logged.
  private var writeError: TLSError?

  /// Loads the keys from the file at `path`, or else generates a first key.
  ///
  /// - Throws: `.library` if OpenSSL has no random bytes.
  init(path: String?, log: Log, logWriter: LogWriter) throws(TLSError) {
    self.path = path
    self.log = log
    self.logWriter = logWriter
    let now = WallClock.now()
    var state: TicketKeyState?
    do {
      state = try path.flatMap { path throws(TLSError) in try TicketKeyState(path: path, at: now) }
    } catch {
      loadError = error
    }
    if let state {
      ring = try TicketKeyRing(state, at: now)
      log.info(
        .ticketKeysRestored, "the ticket keys from before the restart are in use",
        metadata: ["newest_key": "\(WallClock.text(state.rotated))"])
    } else {
      ring = try TicketKeyRing(at: now)
    }
    let age = Duration.seconds(now - ring.state.rotated)
    nextRotation = .now() + (TicketKeyRing.rotationInterval - age)
    nextWrite = path.map { _ in .now() }
  }

  var nextDeadline: MonotonicTime { min(nextRotation, nextWrite ?? nextRotation) }

  /// Rotates the keys and writes the file, if either is due. Returns whether the keys were rotated.
  mutating func tick(_ now: MonotonicTime) -> Bool {
    let isRotated = now >= nextRotation && rotate(now)
    if let path, let nextWrite, now >= nextWrite { write(to: path, now) }
    return isRotated
  }

  private mutating func rotate(_ now: MonotonicTime) -> Bool {
    nextRotation = now + TicketKeyRing.rotationInterval
    do {
      guard try ring.rotate() else { return false }
      nextWrite = path.map { _ in now }
      return true
    } catch {
      log.error(
        .ticketRotationFailed, "ticket keys not rotated; keeping the old ones",
        metadata: ["reason": "\(error)"])
      return false
    }
  }

  private mutating func write(to path: String, _ now: MonotonicTime) {
    do {
      try ring.state.write(to: path)
      if let loadError {
        log.warning(
          .ticketStateFailed,
          "--ticket-key-state: \(loadError): new keys replace it, and clients make full handshakes")
      }
      nextWrite = nil
      writeError = nil
    } catch {
      nextWrite = now + Self.retryTime
      if error != writeError {
        log.warning(
          .ticketStateFailed,
          """
          --ticket-key-state: \(error): fix this, or clients make full handshakes after a restart
          """)
      }
      // If the log is off, the warning above was discarded. Forget the error then, so that the next
      // attempt warns again.
      writeError = logWriter.isEnabled ? error : nil
    }
    loadError = nil
  }
}
