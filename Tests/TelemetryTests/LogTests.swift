import Glibc
import Telemetry
import Testing

struct LogTests {
  @Test(arguments: [
    ("plain", "v=plain"), ("", "v=\"\""), ("two words", "v=\"two words\""),
    ("a\"b\\c", "v=\"a\\\"b\\\\c\""),
    ("line\nbreak\u{1B}[31m", "v=\"line\\u000abreak\\u001b[31m\""),
    ("k=v", "v=\"k=v\""), ("é", "v=\"é\""), ("\u{7F}", "v=\"\\u007f\""),
    ("a\u{9B}31m", "v=\"a\\u009b31m\""), ("a\u{202E}b", "v=\"a\\u202eb\""),
    ("a\u{200B}b\u{2028}", "v=\"a\\u200bb\\u2028\""),
  ])
  func aValueCannotForgeALine(value: String, written: String) {
    var line = LogLine(.logfmt, level: .info, .access, message: "m")
    line.append("v", value)
    #expect(
      String(decoding: line.bytes, as: UTF8.self) == "level=info event=access msg=m " + written)
  }

  /// Reads a pipe until its end.
  private static func readAll(_ fd: Int32) -> String {
    var bytes: [UInt8] = []
    var part = [UInt8](repeating: 0, count: 65_536)
    while true {
      // read(2) writes at most as many bytes as the array has.
      let count = unsafe read(fd, &part, part.count)
      if count <= 0 { return String(decoding: bytes, as: UTF8.self) }
      bytes += part.prefix(count)
    }
  }

  private static func makePipe() throws -> (reading: Int32, writing: Int32) {
    var ends: [Int32] = [0, 0]
    // pipe(2) writes two descriptors, for which the array has room.
    try #require(unsafe pipe(&ends) == 0)
    return (ends[0], ends[1])
  }

  @Test func linesComeOutWholeAndInOrder() throws {
    let ends = try Self.makePipe()
    let writer = try LogWriter(descriptor: ends.writing, style: .journal)
    let log = Log.lines(writer, level: .info)
    log.warning(.access, "first", metadata: ["b": "2", "a": "1"])
    try writer.start()
    log.debug(.access, "below the level")
    writer.isEnabled = false
    log.error(.access, "while it is disabled")
    writer.isEnabled = true
    log.info(.access, "second")
    writer.stop(within: .seconds(60))
    close(ends.writing)
    let text = Self.readAll(ends.reading)
    close(ends.reading)
    #expect(
      text
        == "<4>level=warning event=access msg=first a=1 b=2\n<6>level=info event=access msg=second\n"
    )
  }

  @Test func aPlainLineBeginsWithTheTime() throws {
    let ends = try Self.makePipe()
    let writer = try LogWriter(descriptor: ends.writing, style: .plain)
    try writer.start()
    Log.lines(writer, level: .info).info(.access, "x")
    writer.stop(within: .seconds(60))
    close(ends.writing)
    let text = Self.readAll(ends.reading)
    close(ends.reading)
    #expect(
      text.wholeMatch(
        of: /ts=\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z level=info event=access msg=x\n/) != nil)
  }

  @Test(arguments: [LogWriter.Style.plain, .journal])
  func aJSONLineAlwaysHasItsTime(style: LogWriter.Style) throws {
    let ends = try Self.makePipe()
    let writer = try LogWriter(descriptor: ends.writing, style: style, format: .json)
    try writer.start()
    Log.lines(writer, level: .info).info(.access, "x", metadata: ["b": "2", "a": "1"])
    writer.stop(within: .seconds(60))
    close(ends.writing)
    var text = Self.readAll(ends.reading)
    close(ends.reading)
    if style == .journal {
      #expect(text.hasPrefix("<6>"))
      text.removeFirst(3)
    }
    let time = /."ts":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z",/
    let rest = try #require(text.prefixMatch(of: time)).range.upperBound
    #expect(text.hasPrefix("{"))
    #expect(
      text[rest...]
        == "\"level\":\"info\",\"event\":\"access\",\"msg\":\"x\",\"a\":\"1\",\"b\":\"2\"}\n")
  }

  /// Fills a pipe that nobody reads. Returns how many bytes it took.
  private static func fill(_ fd: Int32) -> Int {
    let flags = fcntl(fd, F_GETFL)
    _ = fcntl(fd, F_SETFL, flags | O_NONBLOCK)
    defer { _ = fcntl(fd, F_SETFL, flags) }
    let block = [UInt8](repeating: UInt8(ascii: "."), count: 4096)
    var total = 0
    while true {
      // The array is readable during the call.
      let count = unsafe Glibc.write(fd, block, block.count)
      if count <= 0 { return total }
      total += count
    }
  }

  @Test func aFullPipeDropsLinesWithoutBlocking() throws {
    let ends = try Self.makePipe()
    let filled = Self.fill(ends.writing)
    let writer = try LogWriter(descriptor: ends.writing, style: .journal)
    try writer.start()
    let count = 3 * LogWriter.linesMax
    for _ in 0..<count { writer.write(LogLine(.logfmt, level: .info, .access, message: "x")) }
    // The writer drops lines at once when its queue is full. At the end it drops those that still
    // wait.
    #expect(writer.droppedLines >= UInt64(count - 2 * LogWriter.linesMax))
    writer.stop(within: .milliseconds(50))
    // `stop` returns even if the writer's thread has not given up yet.
    let limit = ContinuousClock.now + .seconds(60)
    while writer.droppedLines < count, ContinuousClock.now < limit { sched_yield() }
    #expect(writer.droppedLines == UInt64(count))
    close(ends.writing)
    #expect(Self.readAll(ends.reading).utf8.count == filled)
    close(ends.reading)
  }

  @Test func loggingResumesOnceThePipeIsRead() throws {
    let ends = try Self.makePipe()
    let filled = Self.fill(ends.writing)
    let writer = try LogWriter(descriptor: ends.writing, style: .journal)
    try writer.start()
    writer.write(LogLine(.logfmt, level: .info, .access, message: "first"))
    writer.write(LogLine(.logfmt, level: .info, .access, message: "second"))
    var part = [UInt8](repeating: 0, count: filled)
    // The array fits the bytes that read(2) writes.
    #expect(unsafe read(ends.reading, &part, filled) == filled)
    writer.stop(within: .seconds(60))
    close(ends.writing)
    #expect(
      Self.readAll(ends.reading)
        == "<6>level=info event=access msg=first\n<6>level=info event=access msg=second\n")
    #expect(writer.droppedLines == 0)
    close(ends.reading)
  }

  @Test func droppedLinesAreReportedAtTheGap() throws {
    let ends = try Self.makePipe()
    // The pipe fits all lines, so no reader is needed meanwhile. Glibc's module lacks F_SETPIPE_SZ
    // of fcntl(2).
    try #require(fcntl(ends.writing, 1031, 1 << 20) == 1 << 20)
    let writer = try LogWriter(descriptor: ends.writing, style: .journal)
    for number in 1...LogWriter.linesMax + 3 {
      writer.write(LogLine(.logfmt, level: .info, .access, message: "\(number)"))
    }
    try writer.start()
    writer.stop(within: .seconds(60))
    #expect(writer.droppedLines == 3)
    close(ends.writing)
    let lines = Self.readAll(ends.reading).split(separator: "\n")
    close(ends.reading)
    #expect(lines.count == LogWriter.linesMax + 1)
    #expect(lines.dropLast().last == "<6>level=info event=access msg=\(LogWriter.linesMax)")
    let notice = try #require(lines.last)
    #expect(notice.hasPrefix("<4>level=warning event=log_lines_dropped "))
    #expect(notice.hasSuffix(" lines=3"))
  }

  @Test func unwritableLinesAreCountedAsDropped() throws {
    signal(SIGPIPE, SIG_IGN)
    let ends = try Self.makePipe()
    close(ends.reading)
    let writer = try LogWriter(descriptor: ends.writing, style: .journal)
    for _ in 0..<10 { writer.write(LogLine(.logfmt, level: .info, .access, message: "x")) }
    try writer.start()
    writer.stop(within: .seconds(60))
    #expect(writer.droppedLines == 10)
    close(ends.writing)
  }

  @Test(arguments: [4096, 10_000])
  func aLongLineIsTruncatedAndClosesItsQuotes(length: Int) {
    for value in [
      String(repeating: "x", count: length), String(repeating: "\u{1}", count: length),
      String(repeating: "é", count: length), String(repeating: "\"", count: length),
    ] {
      var line = LogLine(.logfmt, level: .info, .access, message: "m")
      line.append("first", "1")
      line.append("long", value)
      line.append("after", "there is no room for this one")
      let text = String(decoding: line.bytes, as: UTF8.self)
      #expect(line.bytes.count <= LogLine.bytesMax)
      #expect(line.bytes.count > LogLine.bytesMax - 20)
      #expect(text.hasPrefix("level=info event=access msg=m first=1 long=\""))
      #expect(text.hasSuffix("...\""))
      #expect(!text.contains("\u{FFFD}"))
    }
  }

  @Test func aValueIsClippedToTheGivenLength() {
    var line = LogLine(.logfmt, level: .info, .access, message: "m")
    line.append("a", "0123456789", clip: 8)
    line.append("b", "01234567", clip: 8)
    line.append("c", "\u{1}\u{1}\u{1}", clip: 8)
    line.append("d", "", clip: 8)
    let text = String(decoding: line.bytes, as: UTF8.self)
    #expect(
      text == "level=info event=access msg=m a=\"01234567...\" b=01234567 c=\"\\u0001...\" d=\"\"")
  }

  @Test func journalIsKnownByDeviceAndInode() {
    #expect(LogWriter.styleOfStandardError(journalStream: nil) == .plain)
    #expect(LogWriter.styleOfStandardError(journalStream: "0:0") == .plain)
    var status = stat()
    // fstat(2) fills the structure.
    #expect(unsafe fstat(STDERR_FILENO, &status) == 0)
    let name = "\(status.st_dev):\(status.st_ino)"
    #expect(LogWriter.styleOfStandardError(journalStream: name) == .journal)
  }
}
