@testable import Daemon
@testable import Discovery
import Telemetry
import TestSupport
import Testing

struct StateFileTests {
  private let empty = SavedState(options: "digest")

  private var state: SavedState {
    var state = empty
    state.leaders = ["https://a:8200"]
    return state
  }

  private func save(to path: String) throws {
    let file = try StateFile(path: path, log: .silent)
    try file.start()
    file.update(state)
    file.stop(within: .seconds(60))
  }

  @Test func theNextProcessReadsWhatAStopHasWritten() throws {
    let path = Scratch.file("state.json")
    #expect(SavedState.read(path, or: empty, log: .silent) == empty)
    try save(to: path)
    #expect(SavedState.read(path, or: empty, log: .silent) == state)
  }

  @Test func aTruncatedFileIsIgnoredAndReplaced() throws {
    let path = try Scratch.write(
      String(decoding: state.json.prefix(30), as: UTF8.self), "state.json")
    #expect(SavedState.read(path, or: empty, log: .silent) == empty)
    try save(to: path)
    #expect(SavedState.read(path, or: empty, log: .silent) == state)
  }

  @Test func aFileWithOtherContentIsLeftAlone() throws {
    let path = try Scratch.write("some notes", "state.json")
    try save(to: path)
    #expect(try Scratch.read(path) == "some notes")
  }
}
