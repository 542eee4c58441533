@testable import Discovery
import Redirect
import Sys
import TestSupport
import Testing

@Suite("The saved state")
struct SavedStateTests {
  private static let cluster =
    #""cluster":{"addresses":["192.0.2.1:8200"],"beside":["stray"],"id":"ours","single":false},"#
  private static let presentCluster = #""cluster":{"beside":["stray"],"id":"ours","single":false},"#
  private let now = ManualClock().now

  /// Version 1, with all keys of release 1.2.0.
  private func file(cluster: String = Self.cluster, age: Int64 = 0, version: Int = 1) -> [UInt8] {
    let text = """
      {\(cluster)"disowned":["https://c:8200"],"leaders":["https://a:8200"],"options":"digest",\
      "target":{"address":"192.0.2.1","confirmed":\(now.epochSeconds - age),"name":"a",\
      "url":"https://a:8200"},"version":\(version)}

      """
    return Array(text.utf8)
  }

  @Test("A file of release 1.2.0 opens whole")
  func released() throws {
    // Only the unused `addresses` is left out.
    let present = file(cluster: Self.presentCluster)
    #expect(try SavedState(json: file(), options: "digest").json == present)
    #expect(try SavedState(json: present, options: "digest").json == present)
  }

  @Test("Each beginning of a file is known as ours", arguments: ["", cluster, presentCluster])
  func truncated(cluster: String) throws {
    let bytes = file(cluster: cluster)
    let path = Scratch.file("state.json")
    for count in 0...bytes.count {
      try Scratch.write(String(decoding: bytes.prefix(count), as: UTF8.self), to: path)
      #expect(try SavedState.replaceableFile(at: path)?.count == count)
    }
  }

  @Test("Another version, other options and half a file are refused")
  func refused() {
    #expect(throws: SavedState.Invalid.self) {
      try SavedState(json: file(version: 2), options: "digest")
    }
    #expect(throws: SavedState.Invalid.self) { try SavedState(json: file(), options: "other") }
    #expect(throws: SavedState.Invalid.self) {
      try SavedState(json: file().dropLast(40), options: "digest")
    }
  }

  @Test(
    "A target is restored within the stale limit",
    arguments: [(-1, false), (299, true), (300, false)])
  func age(seconds: Int, isRestored: Bool) throws {
    let state = try SavedState(json: file(age: Int64(seconds)), options: "digest")
    let target = state.restoredTarget(pinnedCluster: nil, staleLimit: .seconds(300), now: now)
    #expect((target != nil) == isRestored)
  }

  @Test("A target without a cluster has never been probed", arguments: ["", cluster])
  func verification(cluster: String) throws {
    let state = try SavedState(json: file(cluster: cluster), options: "digest")
    let target = state.restoredTarget(pinnedCluster: nil, staleLimit: .zero, now: now)
    #expect(target?.isVerified == !cluster.isEmpty)
  }
}
