import Glibc
package import Logging
import Synchronization
package import Sys

/// Writes log lines to a descriptor from its own thread, so that a full pipe or a slow disk delays
/// neither the workers nor the end of the process.
///
/// Lines wait for that thread in a bounded queue. A line is dropped and counted if the queue is
/// full or the write fails. When writes succeed again, a warning in place of the missing lines says
/// how many there were.
package final class LogWriter: Sendable {
  package static let linesMax = 4096
  /// What each line begins with.
  package enum Style: Sendable {
    /// `ts` and the time in UTC (RFC 3339).
    case plain
    /// `<N>`, the syslog priority, which journald removes (sd-daemon(3)). logfmt omits `ts`,
    /// because the journal adds a timestamp. JSON keeps `ts`, so that parsers always get the same
    /// keys.
    case journal
  }

  private struct Queue {
    var lines: [[UInt8]] = []
    /// How many lines were dropped because the queue was full. They came after those in `lines`.
    var overflow = 0
    /// Set by `stop`: how long to wait for the descriptor to become writable, in milliseconds.
    var stopTimeout: Int32?
  }

  package let format: LogLine.Format
  private let descriptor: Int32
  private let style: Style
  private let queue = Mutex(Queue())
  /// Wakes the thread, because there are lines to write or `stop` was called.
  private let pending: Wakeup
  private let enabled = Atomic<Bool>(true)
  private let dropped = Atomic<UInt64>(0)
  private let thread = Mutex<NamedThread?>(nil)

  /// - Parameter descriptor: the caller keeps owning it, and keeps it open as long as the process
  ///   lives.
  package init(
    descriptor: Int32, style: Style, format: LogLine.Format = .logfmt
  ) throws(SystemError) {
    self.descriptor = descriptor
    self.format = format
    self.style = style
    pending = try Wakeup()
  }

  /// Returns `journal` if standard error is connected to the journal. JOURNAL_STREAM then holds
  /// standard error's device and inode (systemd.exec(5)).
  package static func styleOfStandardError(journalStream: String?) -> Style {
    var status = stat()
    guard let journalStream, unsafe fstat(STDERR_FILENO, &status) == 0 else { return .plain }
    return journalStream == "\(status.st_dev):\(status.st_ino)" ? .journal : .plain
  }

  /// Whether lines are written at all. `-l`, SIGUSR1 and SIGUSR2 change it.
  package var isEnabled: Bool {
    get { enabled.load(ordering: .relaxed) }
    set { enabled.store(newValue, ordering: .relaxed) }
  }

  package var droppedLines: UInt64 { dropped.load(ordering: .relaxed) }

  /// Starts the writer thread, which also writes the lines that are already queued.
  package func start() throws(SystemError) {
    let thread = try NamedThread(named: "log") { [self] in run() }
    self.thread.withLock { $0 = thread }
  }

  /// Adds a line to the queue. It never waits for the descriptor.
  package func write(_ line: LogLine) {
    let bytes = framed(line)
    let (isQueued, isFirst) = queue.withLock { queue in
      guard queue.lines.count < Self.linesMax else {
        queue.overflow += 1
        return (false, false)
      }
      queue.lines.append(bytes)
      return (true, queue.lines.count == 1)
    }
    if !isQueued { dropped.add(1, ordering: .relaxed) }
    if isFirst { pending.signal() }
  }

  /// Writes the lines in the queue and ends the thread.
  ///
  /// - Parameter timeout: how long to wait for the descriptor to become writable. `stop` returns
  ///   after twice this time at the latest, even if the kernel blocks the thread. Lines that are
  ///   not written by then are dropped, and the thread ends with the process.
  package func stop(within timeout: Duration) {
    let milliseconds = Int32(clamping: timeout.wholeNanoseconds / 1_000_000)
    queue.withLock { $0.stopTimeout = milliseconds }
    pending.signal()
    _ = thread.withLock { $0.take() }?.join(within: timeout * 2)
  }

  private func run() {
    var lines: [[UInt8]] = []
    /// Lines dropped since the last report.
    var unreported = 0
    var hasGivenUp = false
    var isTorn = false
    while true {
      let (isStopping, overflow) = queue.withLock { queue in
        swap(&lines, &queue.lines)
        defer { queue.overflow = 0 }
        return (queue.stopTimeout != nil, queue.overflow)
      }
      if !hasGivenUp, !lines.isEmpty { reportDropped(&unreported, after: &isTorn) }
      let written =
        hasGivenUp || unreported > 0 ? 0 : lines.prefix { put($0, after: &isTorn) }.count
      unreported += lines.count - written + overflow
      if written < lines.count {
        dropped.add(UInt64(lines.count - written), ordering: .relaxed)
        // If `stop` was called, drop all remaining lines too. Waiting for each would delay the
        // exit.
        hasGivenUp = queue.withLock { $0.stopTimeout != nil }
      } else if !hasGivenUp {
        reportDropped(&unreported, after: &isTorn)
      }
      lines.removeAll(keepingCapacity: lines.count < 64)
      if isStopping { return }
      if queue.withLock({ $0.lines.isEmpty && $0.stopTimeout == nil }) {
        _ = Self.wait(for: pending.fileDescriptor, POLLIN, milliseconds: -1)
      }
      pending.clear()
    }
  }

  /// Logs how many lines were dropped, and resets `unreported` if that succeeds.
  private func reportDropped(_ unreported: inout Int, after isTorn: inout Bool) {
    if unreported == 0 { return }
    var line = LogLine(
      format, level: .warning, .logLinesDropped, message: "log lines were dropped here")
    line.append("lines", "\(unreported)")
    if put(framed(line), after: &isTorn) { unreported = 0 }
  }

  /// Writes one line. Returns false if the write fails, or times out after `stop`.
  ///
  /// - Parameter isTorn: whether the previous write failed in the middle of a line. This line then
  ///   begins with the missing newline.
  private func put(_ line: [UInt8], after isTorn: inout Bool) -> Bool {
    let end = UInt8(ascii: "\n")
    let line = isTorn ? [end] + line : line
    var sent = 0
    defer { if sent > 0 { isTorn = line[sent - 1] != end } }
    while sent < line.count {
      guard waitUntilWritable() else { return false }
      // The bytes from `sent` on belong to the array, which does not change during the call.
      let result = unsafe line.withUnsafeBytes { bytes in
        unsafe Glibc.write(
          descriptor, UnsafeRawBufferPointer(rebasing: bytes[sent...]).baseAddress,
          bytes.count - sent)
      }
      if result >= 0 {
        sent += result
      } else if errno != EINTR && errno != EAGAIN {
        return false
      }
    }
    return true
  }

  /// Waits until the descriptor is writable. Once `stop` has been called, returns false after the
  /// timeout given to `stop`.
  private func waitUntilWritable() -> Bool {
    while true {
      if let timeout = queue.withLock({ $0.stopTimeout }) {
        return Self.wait(for: descriptor, POLLOUT, milliseconds: timeout)
      }
      var waiting = [
        pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0),
        pollfd(fd: pending.fileDescriptor, events: Int16(POLLIN), revents: 0),
      ]
      // The array holds the two entries that poll(2) reads and fills.
      guard unsafe poll(&waiting, 2, -1) > 0 else { continue }
      if waiting[0].revents != 0 { return true }
      // There are more lines, or `stop` was called. The queue shows which.
      pending.clear()
    }
  }

  /// False if the event has not occurred within `milliseconds`.
  private static func wait(for fd: Int32, _ event: Int32, milliseconds: Int32) -> Bool {
    var waiting = pollfd(fd: fd, events: Int16(event), revents: 0)
    while true {
      // poll(2) reads and fills one entry.
      let ready = unsafe poll(&waiting, 1, milliseconds)
      if ready >= 0 || errno != EINTR { return ready > 0 }
    }
  }

  private func framed(_ line: LogLine) -> [UInt8] {
    var bytes = style == .journal ? Array("<\(line.level.syslogPriority)>".utf8) : []
    switch line.format {
    case .logfmt:
      if style == .plain { bytes.append(contentsOf: "ts=\(WallClock.preciseText()) ".utf8) }
      bytes.append(contentsOf: line.bytes)
    case .json:
      bytes.append(contentsOf: "{\"ts\":\"\(WallClock.preciseText())\",".utf8)
      bytes.append(contentsOf: line.bytes)
      bytes.append(UInt8(ascii: "}"))
    }
    bytes.append(UInt8(ascii: "\n"))
    return bytes
  }
}

extension Logging.Logger.Level {
  /// The priority in syslog(3).
  package var syslogPriority: Int {
    switch self {
    case .trace, .debug: 7
    case .info: 6
    case .notice: 5
    case .warning: 4
    case .error: 3
    case .critical: 2
    }
  }
}
