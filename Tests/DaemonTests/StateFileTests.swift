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

  private func save(_ other: SavedState? = nil, to path: String) throws {
    let file = try StateFile(path: path, log: .silent)
    try file.start()
    file.update(other ?? state)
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

  private func state(target host: String?, confirmed: Int64) -> SavedState {
    var state = state
    state.target = host.map {
      .init(url: "https://\($0):8200", name: $0, address: nil, confirmed: confirmed, verified: true)
    }
    return state
  }

  @Test(arguments: ["a", "b", nil])
  func aFileThatCannotBeReplacedKeepsOnlyACorrectTarget(present: String?) throws {
    let old = state(target: "a", confirmed: 1)
    // The name leaves no room for the suffix of a temporary file, which stops root too.
    let name = String(repeating: "x", count: 248)
    let path = try Scratch.write(String(decoding: old.json, as: UTF8.self), name)
    try save(state(target: present, confirmed: 2), to: path)
    #expect(SavedState.read(path, or: empty, log: .silent) == (present == "a" ? old : state))
  }
}
