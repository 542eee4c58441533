import Glibc
package import Logging
import Synchronization
package import Sys

/// Writes log lines to a descriptor from its own thread, so that a full pipe or a slow disk delays
/// neither the workers nor the end of the process.
///
/// Lines wait for that thread in a bounded queue. A line is dropped and counted if the queue is
/// full, or if the descriptor does not take it. A line in its place tells how many were dropped, as
/// soon as the descriptor takes lines again.
package final class LogWriter: Sendable {
  /// The most lines that may wait to be written.
  package static let linesMax = 4096
  /// What each line begins with.
  package enum Style: Sendable {
    /// `ts` and the time in UTC (RFC 3339).
    case plain
    /// `<N>`, the syslog priority, which journald removes (sd-daemon(3)). The journal adds the time
    /// itself, so only JSON has it here, too: programs read the same keys wherever it is from.
    case journal
  }

  private struct Queue {
    var lines: [[UInt8]] = []
    /// How many lines found no room behind `lines`.
    var left = 0
    /// Set by `stop`: how long to wait for a descriptor that takes nothing, in milliseconds.
    var patience: Int32?
  }

  /// The format of all lines.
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
  /// - Throws: the error of eventfd(2) where the process has no descriptors left.
  package init(
    descriptor: Int32, style: Style, format: LogLine.Format = .logfmt
  ) throws(SystemError) {
    self.descriptor = descriptor
    self.format = format
    self.style = style
    pending = try Wakeup()
  }

  /// Returns `journal` where standard error is connected to the journal. JOURNAL_STREAM then has
  /// its device and inode (systemd.exec(5)).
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

  /// The number of dropped lines: the queue was full, or the descriptor did not take them.
  package var droppedLines: UInt64 { dropped.load(ordering: .relaxed) }

  /// Starts the writing thread, which also writes the lines that are already in the queue.
  ///
  /// - Throws: EAGAIN where the system has no room for another thread.
  package func start() throws(SystemError) {
    let thread = try NamedThread(named: "log") { [self] in run() }
    self.thread.withLock { $0 = thread }
  }

  /// Adds a line to the queue. It never waits for the descriptor.
  package func write(_ line: LogLine) {
    let bytes = whole(line)
    let (isQueued, isFirst) = queue.withLock { queue in
      guard queue.lines.count < Self.linesMax else {
        queue.left += 1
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
  /// - Parameter patience: how long to wait for a descriptor that takes nothing. `stop` returns
  ///   after twice this time at the latest, even if the kernel blocks the thread. Lines that are
  ///   not written by then are dropped, and the thread ends with the process.
  package func stop(within patience: Duration) {
    let milliseconds = Int32(clamping: patience.wholeNanoseconds / 1_000_000)
    queue.withLock { $0.patience = milliseconds }
    pending.signal()
    _ = thread.withLock { $0.take() }?.join(within: patience * 2)
  }

  private func run() {
    var lines: [[UInt8]] = []
    /// How many lines were lost since the last one that tells so.
    var lost = 0
    var isGivenUp = false
    var isCut = false
    while true {
      let (isStopping, left) = queue.withLock { queue in
        swap(&lines, &queue.lines)
        defer { queue.left = 0 }
        return (queue.patience != nil, queue.left)
      }
      if !isGivenUp, !lines.isEmpty { tellLost(&lost, after: &isCut) }
      let written = isGivenUp || lost > 0 ? 0 : lines.prefix { put($0, after: &isCut) }.count
      lost += lines.count - written + left
      if written < lines.count {
        dropped.add(UInt64(lines.count - written), ordering: .relaxed)
        // After `stop`, the thread waits for the descriptor only once, however many lines are left.
        isGivenUp = queue.withLock { $0.patience != nil }
      } else if !isGivenUp {
        tellLost(&lost, after: &isCut)
      }
      lines.removeAll(keepingCapacity: lines.count < 64)
      if isStopping { return }
      if queue.withLock({ $0.lines.isEmpty && $0.patience == nil }) {
        _ = Self.wait(for: pending.fileDescriptor, POLLIN, milliseconds: -1)
      }
      pending.clear()
    }
  }

  /// Writes a line in place of those that were lost here, and sets `lost` to 0 if that succeeds.
  private func tellLost(_ lost: inout Int, after isCut: inout Bool) {
    if lost == 0 { return }
    var line = LogLine(
      format, level: .warning, .logLinesDropped, message: "log lines were dropped here")
    line.append("lines", "\(lost)")
    if put(whole(line), after: &isCut) { lost = 0 }
  }

  /// Writes one whole line. Returns false where the descriptor fails, or takes nothing after
  /// `stop`.
  ///
  /// - Parameter isCut: whether the last line that was written has no end, because the descriptor
  ///   failed in the middle of it. This line then begins with that end.
  private func put(_ line: [UInt8], after isCut: inout Bool) -> Bool {
    let end = UInt8(ascii: "\n")
    let line = isCut ? [end] + line : line
    var sent = 0
    defer { if sent > 0 { isCut = line[sent - 1] != end } }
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

  /// Waits until the descriptor takes bytes: without a limit before `stop`, and then as long as
  /// `stop` permits.
  private func waitUntilWritable() -> Bool {
    while true {
      if let patience = queue.withLock({ $0.patience }) {
        return Self.wait(for: descriptor, POLLOUT, milliseconds: patience)
      }
      var waiting = [
        pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0),
        pollfd(fd: pending.fileDescriptor, events: Int16(POLLIN), revents: 0),
      ]
      // The array holds the two entries that poll(2) reads and fills.
      guard unsafe poll(&waiting, 2, -1) > 0 else { continue }
      if waiting[0].revents != 0 { return true }
      // There are more lines, or `stop` was called. The queue tells which.
      pending.clear()
    }
  }

  /// Waits for one event; false after `milliseconds`.
  private static func wait(for number: Int32, _ event: Int32, milliseconds: Int32) -> Bool {
    var waiting = pollfd(fd: number, events: Int16(event), revents: 0)
    while true {
      // One entry, which poll(2) reads and fills.
      let ready = unsafe poll(&waiting, 1, milliseconds)
      if ready >= 0 || errno != EINTR { return ready > 0 }
    }
  }

  /// The line with its priority or its time, and with its end.
  private func whole(_ line: LogLine) -> [UInt8] {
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
