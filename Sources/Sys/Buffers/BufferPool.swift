import Glibc

/// Empty memory blocks for the buffers of one worker's connections. Confined to the worker's
/// thread.
///
/// Blocks in the pool hold only zeros, because `recycle` clears every byte that was written. So no
/// byte of one client can reach another, even after a mistake elsewhere, and no token stays here
/// after its request.
@safe @usableFromInline
package final class BufferPool {
  /// The size of a block. It fits two TLS records, or the responses to a pipelining client in one
  /// time slice (a connection's share of one loop iteration).
  package static let blockBytes = 32 << 10
  /// The maximum number of blocks that the pool keeps. If a time slice has used more, the extra
  /// blocks are freed when they come back.
  private static let keptMax = 8

  package let faults: Faults
  // Each block is owned by this object alone while it is here: allocated in `lend`, freed in
  // `recycle` or `deinit`.
  private var kept: [UnsafeMutablePointer<UInt8>]
  package private(set) var blocksLent = 0

  package init(faults: Faults) {
    self.faults = faults
    unsafe kept = unsafe []
  }

  deinit {
    for index in unsafe kept.indices { unsafe kept[index].deallocate() }
  }

  /// Lends a block of `blockBytes` zeros. `recycle` takes it back.
  @inline(__always)
  func lend() -> UnsafeMutablePointer<UInt8> {
    blocksLent += 1
    return unsafe kept.popLast() ?? Self.makeBlock()
  }

  @inline(never)
  private static func makeBlock() -> UnsafeMutablePointer<UInt8> {
    let block = UnsafeMutablePointer<UInt8>.allocate(capacity: blockBytes)
    unsafe block.initialize(repeating: 0, count: blockBytes)
    return unsafe block
  }

  /// Takes a block back. No other pointer to it may remain, and only its first `used` bytes may
  /// have been written.
  @inline(__always)
  func recycle(_ block: UnsafeMutablePointer<UInt8>, used: Int) {
    blocksLent -= 1
    // The block has `blockBytes` bytes, and `used` is never more.
    unsafe explicit_bzero(block, used)
    if unsafe kept.count < Self.keptMax {
      unsafe kept.append(block)
    } else {
      unsafe block.deallocate()
    }
  }

  /// Lends temporary memory to `body`. The memory is cleared when `body` returns.
  ///
  /// - Parameter bytes: the minimum free space in bytes; may be more than a block.
  @inlinable @inline(__always)
  package func withScratch<Result>(
    atLeast bytes: Int, _ body: (inout OutputSpan<UInt8>) -> Result
  ) -> Result {
    let free = unsafe lendScratch(bytes)
    var output = unsafe OutputSpan(buffer: free, initializedCount: 0)
    let result = body(&output)
    // `finalize` returns how much of the memory `body` has written.
    unsafe recycleScratch(free, used: output.finalize(for: free))
    return result
  }

  @usableFromInline
  func lendScratch(_ bytes: Int) -> UnsafeMutableBufferPointer<UInt8> {
    if bytes > Self.blockBytes { return .allocate(capacity: bytes) }
    return unsafe UnsafeMutableBufferPointer(start: lend(), count: Self.blockBytes)
  }

  /// Takes back memory from `lendScratch`. The size tells a pool block from a separate allocation.
  @usableFromInline
  func recycleScratch(_ scratch: UnsafeMutableBufferPointer<UInt8>, used: Int) {
    guard let base = scratch.baseAddress else { return }
    if scratch.count == Self.blockBytes { return unsafe recycle(base, used: used) }
    // `lendScratch` allocated this memory, and `used` is within it.
    unsafe explicit_bzero(base, used)
    unsafe base.deallocate()
  }

  /// Whether all blocks in the pool hold only zeros. The simulation checks this after each step.
  package var isClean: Bool {
    unsafe kept.allSatisfy { block in
      // Each block has `blockBytes` initialized bytes.
      unsafe UnsafeBufferPointer(start: block, count: Self.blockBytes).allSatisfy { $0 == 0 }
    }
  }
}
