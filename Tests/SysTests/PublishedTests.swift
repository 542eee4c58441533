import Sys
import Testing

struct PublishedTests {
  @Test func whatWasPublishedIsLoadedOnceForEachChange() {
    let published = Published("a")
    let latest = Latest(of: published)
    #expect(latest.value == "a")
    #expect(!latest.refresh())
    #expect(published.publish("b") == "a")
    published.update { $0 += "c" }
    #expect(latest.value == "a")
    #expect(latest.refresh())
    #expect(latest.value == "bc")
    #expect(published.load() == "bc")
    #expect(!latest.refresh())
  }

  @Test func readersSeeWholeValuesInTheirOrder() async {
    let published = Published([0, 0])
    await withTaskGroup(of: Void.self) { group in
      for _ in 0..<2 {
        group.addTask {
          let latest = Latest(of: published)
          var last = 0
          while last < 10_000 {
            _ = latest.refresh()
            #expect(latest.value[0] == latest.value[1])
            #expect(latest.value[0] >= last)
            last = latest.value[0]
          }
        }
      }
      for number in 1...10_000 { published.publish([number, number]) }
    }
  }
}
