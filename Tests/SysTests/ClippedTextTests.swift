import Sys
import Testing

struct ClippedTextTests {
  @Test(arguments: [
    ("123456", "123456"), ("1234567", "123..."), ("12é4567", "12..."), ("1é34567", "1é..."),
    ("日本語", "日..."), ("🔑🔑", "..."), ("", ""),
  ])
  func aLongTextIsTruncatedBetweenScalars(text: String, clipped: String) {
    #expect(text.clipped(to: 6) == clipped)
  }

  @Test func oneLongCharacterIsTruncated() {
    let text = "e" + String(repeating: "\u{301}", count: 25_000)
    #expect(text.count == 1)
    #expect((94...96).contains(text.clipped(to: 96).utf8.count))
  }

  @Test func aCommandIsWholeOrLeftOut() {
    let text = "run `true`, and `rm /a/b`"
    #expect(text.clippedOutsideCommands(to: 25) == text)
    #expect(text.clippedOutsideCommands(to: 24) == "run `true`, and...")
  }
}
