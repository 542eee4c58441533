import TestSupport
import Sys
import Testing

@testable import TLS

@Suite struct TicketKeyStateTests {
  /// A time in seconds since 1970-01-01T00:00:00Z.
  private static let start: Int64 = 1_800_000_000
  private static let hour: Int64 = 3600

  /// A ring that has rotated in time since `start`, and has `count` keys.
  private func ring(keys count: Int) throws -> TicketKeyRing {
    let ring = try TicketKeyRing(at: Self.start)
    for number in 1..<Int64(count) { try ring.rotate(at: Self.start + number * 12 * Self.hour) }
    return ring
  }

  private func areSame(_ left: [TicketKey], _ right: [TicketKey]) -> Bool {
    left.count == right.count && zip(left, right).allSatisfy { $0.equals($1) }
  }

  @Test(arguments: [(-1, 3), (23, 3), (24, 2), (36, 1), (240, 1)])
  func aLateRotationEndsAllKeysThatAreDue(hours: Int64, left: Int) throws {
    let ring = try ring(keys: 3)
    try ring.rotate(at: ring.state.rotated + hours * Self.hour)
    #expect(ring.state.keys.count == left)
  }

  private func bytes(of path: String) throws -> [UInt8] {
    try FileContents(path: path, bytesMax: 1000).withBytes { span in
      span.indices.map { span[$0] }
    }
  }

  @Test(arguments: 1...3)
  func `a file has all keys in their order`(count: Int) throws {
    let state = try ring(keys: count).state
    let path = Scratch.file("kept")
    try state.write(to: path)
    let found = try #require(try TicketKeyState(path: path, at: state.rotated))
    #expect(areSame(found.keys, state.keys))
    #expect(found.keys.count == count)
    #expect(found.rotated == state.rotated)
    #expect(try FileContents(path: path, bytesMax: 1000).mode == 0o600)
  }

  @Test func `a missing file is not an error`() throws {
    #expect(try TicketKeyState(path: Scratch.file("missing"), at: Self.start) == nil)
  }

  /// The hours since the last rotation, and how many rotations were missed.
  @Test(arguments: [(0, 0), (11, 0), (12, 1), (23, 1), (24, 2), (35, 2)])
  func `keys get older while no process runs`(hours: Int64, rotations: Int) throws {
    let state = try ring(keys: 3).state
    let now = state.rotated + hours * Self.hour
    let next = try TicketKeyRing(state, at: now).state
    #expect(next.keys.count == 3)
    #expect(areSame(Array(next.keys.dropFirst(rotations)), Array(state.keys.dropLast(rotations))))
    // The next rotation is due when it would have been in one process.
    #expect(next.rotated == state.rotated + Int64(rotations) * 12 * Self.hour)
  }

  @Test func `a file from the future, or with expired keys, is not used`() throws {
    let state = try ring(keys: 3).state
    let path = Scratch.file("kept")
    try state.write(to: path)
    for (now, keyword) in [
      (state.rotated - 1, "future"), (0, "future"),
      (state.rotated + 36 * Self.hour, "expired"), (.max, "expired"),
    ] {
      let error = try #require(throws: TLSError.self) {
        _ = try TicketKeyState(path: path, at: now)
      }
      #expect(error.description.hasPrefix("\(path): "))
      #expect(error.description.contains(keyword))
    }
  }

  @Test func `no damaged file is used`() throws {
    let state = try ring(keys: 2).state
    let path = Scratch.file("kept")
    try state.write(to: path)
    let good = try bytes(of: path)
    var damaged = good.indices.map { Array(good[..<$0]) } + [good + [0], good + good]
    for index in good.indices {
      damaged.append(good)
      damaged[damaged.count - 1][index] ^= 1
    }
    for bytes in damaged {
      try replaceFile(at: path, with: bytes.span)
      #expect(throws: TLSError.self) { _ = try TicketKeyState(path: path, at: state.rotated) }
    }
  }

  @Test func `only a ticket key state file is overwritten`() throws {
    let state = try ring(keys: 1).state
    let path = try Scratch.write("-----BEGIN PRIVATE KEY-----\n", "key.pem")
    let error = try #require(throws: TLSError.self) { try state.write(to: path) }
    #expect(error.ticketKeyReason(path: path)?.contains("content") == true)
    #expect(try Scratch.read(path) == "-----BEGIN PRIVATE KEY-----\n")
    #expect(throws: TLSError.file(path: "/dev/null", .notRegular(kind: "a device"))) {
      try state.write(to: "/dev/null")
    }
    // A truncated state file is still recognised.
    try Scratch.write("vault-redir", to: path)
    try state.write(to: path)
    #expect(try TicketKeyState(path: path, at: state.rotated) != nil)
  }
}
