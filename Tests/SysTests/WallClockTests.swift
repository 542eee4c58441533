import Sys
import Testing

struct WallClockTests {
  @Test(arguments: [
    (0, "1970-01-01T00:00:00Z"), (1_795_000_000, "2026-11-18T11:06:40Z"),
    (951_782_400, "2000-02-29T00:00:00Z"), (Int64.max, "9223372036854775807"),
  ])
  func timesAreWrittenInUTC(seconds: Int64, text: String) {
    #expect(WallClock.text(seconds) == text)
  }

  @Test func theLogsTimeHasMilliseconds() throws {
    let before = WallClock.now()
    let text = WallClock.preciseText()
    let after = WallClock.now()
    let fraction = try #require(text.split(separator: ".").last)
    #expect(fraction.utf8.count == 4)
    #expect(fraction.hasSuffix("Z"))
    let whole = "\(text.dropLast(5))Z"
    #expect((before...after).contains { WallClock.text($0) == whole })
  }
}

@Test(
  "A date has the form of RFC 9110",
  arguments: [
    (0, "Thu, 01 Jan 1970 00:00:00 GMT"), (784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"),
    (951_782_400, "Tue, 29 Feb 2000 00:00:00 GMT"), (951_868_799, "Tue, 29 Feb 2000 23:59:59 GMT"),
    (4_107_542_399, "Sun, 28 Feb 2100 23:59:59 GMT"),
    (4_107_542_400, "Mon, 01 Mar 2100 00:00:00 GMT"),
    (253_402_300_799, "Fri, 31 Dec 9999 23:59:59 GMT"),
  ])
func dates(_ seconds: Int64, _ expected: String) {
  #expect(WallClock.httpText(seconds) == expected)
}
