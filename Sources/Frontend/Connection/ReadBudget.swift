import Sys
import TLS

enum ReadResult {
  case bytes
  /// There is nothing to read. The poller reports when there is.
  case wouldBlock
  /// The time slice is used up.
  case budgetSpent
  case endOfStream
  case failed(CloseReason, TLSFailure?)
}

enum SendResult {
  case sent
  case blocked
  case broken
}

/// How much a connection may still read in its time slice, in bytes and in calls.
struct ReadBudget {
  private(set) var bytesLeft: Int32 = 0
  private var readsLeft: Int32 = 0

  @inline(__always)
  mutating func begin(_ limits: FrontendLimits.LoopBudget) {
    bytesLeft = Int32(truncatingIfNeeded: limits.sliceBytes)
    readsLeft = Int32(truncatingIfNeeded: limits.sliceReads)
  }

  /// Counts a read that is about to begin; false if the read must wait for the next time slice.
  @inline(__always)
  mutating func tryBeginRead() -> Bool {
    guard readsLeft > 0, bytesLeft > 0 else { return false }
    readsLeft -= 1
    return true
  }

  /// Counts the bytes of a read from the bare socket.
  @inline(__always)
  mutating func count(_ result: TransferResult) -> ReadResult {
    switch result {
    case .bytes(let count):
      bytesLeft -= Int32(truncatingIfNeeded: count)
      return .bytes
    case .wouldBlock: return .wouldBlock
    case .endOfStream: return .endOfStream
    case .failed: return .failed(.reset, nil)
    }
  }

  /// Lowers the budget to `bytes`, to account for what a TLS session has read in this time slice.
  mutating func limit(to bytes: Int) {
    bytesLeft = min(bytesLeft, Int32(truncatingIfNeeded: bytes))
  }
}
