import Handover
import Sys
import Telemetry
import TestSupport
import Testing

@testable import Daemon

struct RefusalWatchTests {
  private let status = Published(TLSStatus())
  private let path = Scratch.file("refusals")

  private var failures: [Double] {
    status.load().families.filter { $0.name.hasSuffix("consecutive_failures") }.flatMap(\.samples)
      .map(\.value)
  }

  @Test func theFileIsReadEveryTenSecondsAlsoWithoutTLS() throws {
    var watch = RefusalWatch(path: path, status: status, log: .silent)
    let start = MonotonicTime.now()
    watch.tick(at: start, isLogEnabled: true)
    try Scratch.write("# vault-redirector refusals, version 1\na\nb\n", to: path)
    watch.tick(at: start + .seconds(9), isLogEnabled: true)
    #expect(watch.lines == [] && failures == [])
    watch.tick(at: start + .seconds(10), isLogEnabled: true)
    #expect(watch.lines == ["a", "b"] && failures == [2])
    try Scratch.write("", to: path)
    watch.read(at: start + .seconds(11))
    #expect(watch.lines == [] && failures == [0])
  }

  @Test func eachLineIsLoggedOnceWhenTheLogIsOn() throws {
    let capture = LogCapture()
    var watch = RefusalWatch(path: path, status: status, log: capture.log)
    let start = MonotonicTime.now()
    for (step, lines) in [["a"], ["a"], ["a", "b"], ["b"]].enumerated() {
      try Scratch.write(Refusals(lines).text, to: path)
      watch.tick(at: start + .seconds(10 * step), isLogEnabled: step > 0)
      #expect(capture.lines(containing: "source_refused").count == min(step, 2))
    }
  }

  @Test func aRequestedReloadBesideARefusalIsAFailureThatEndsWithIt() {
    var status = TLSStatus(listener: [])
    status.rejectedSources = 1
    status.countReload(failed: false, isRequested: true)
    #expect(status.failures == 1 && status.successes == 0 && !status.hasFailedReload)
    status.countReload(failed: false)
    #expect(status.successes == 1)
  }

  @Test func outsideTextStaysInItsLine() throws {
    try Scratch.write(Refusals(["a\nb\u{1B}[0m"]).text, to: path)
    #expect(Refusals(readFrom: path).lines == ["a b [0m"])
  }

  @Test func anotherVersionIsARefusal() throws {
    try Scratch.write("# vault-redirector refusals, version 2\na\nb\n", to: path)
    #expect(Refusals(readFrom: path).lines.map { $0.contains("another release") } == [true])
  }
}
