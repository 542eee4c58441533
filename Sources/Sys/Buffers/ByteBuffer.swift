import Glibc

/// A queue of bytes for one connection: received bytes that are not processed yet, or bytes that
/// are not sent yet. Confined to its worker's thread.
///
/// The buffer has memory only while it holds bytes, so an idle connection uses none.
/// - While the worker handles the connection (a *time slice*), the buffer usually borrows a block
///   from the worker's pool. No other connection uses that block meanwhile.
/// - When the slice ends, any bytes left in the block move to an allocation of their size, plus 2
///   KiB for a receive buffer.
@safe @usableFromInline
package final class ByteBuffer {
  private let pool: BufferPool
  /// The most bytes that the buffer may hold. This limits the memory that a peer can tie up.
  private let bytesMax: Int32
  // The memory: a block lent by the pool, or this buffer's own allocation; nil while the buffer is
  // empty. `release` returns or frees it.
  private var base: UnsafeMutablePointer<UInt8>?
  // The sizes are `Int32` to save memory, because even an idle connection has two of these objects.
  // No buffer comes near 2 GiB.
  private var capacity: Int32 = 0
  private var start: Int32 = 0
  /// Where the next byte goes. The memory from here on is unwritten, so `release` need not clear
  /// it.
  private var end: Int32 = 0
  private var isLent = false
  /// Whether a closure is using the bytes, which must not be moved or freed meanwhile. The buffer
  /// checks this itself, because release builds lack Swift's exclusivity checks.
  private var isBorrowed = false

  /// - Parameters:
  ///   - pool: lends the blocks; belongs to the same thread.
  ///   - bytesMax: the maximum number of bytes it holds at once; less than 2 GiB.
  package init(pool: BufferPool, bytesMax: Int) {
    self.pool = pool
    self.bytesMax = Int32(clamping: bytesMax)
    unsafe base = nil
  }

  deinit {
    release()
  }

  package var faults: Faults { pool.faults }

  @inline(__always)
  package var count: Int { Int(end &- start) }

  /// Whether the buffer holds no bytes, and so no memory.
  @inline(__always)
  package var isEmpty: Bool { end == start }

  // Functions that take a closure are `@inlinable`, so that other modules can specialize them.
  // Inlinable code cannot see private properties, so it calls the `begin…` and `end…` functions.
  @inlinable @inline(__always)
  package func withBytes<Result>(_ body: (Span<UInt8>) -> Result) -> Result {
    let (bytes, wasBorrowed) = unsafe beginReading()
    defer { endReading(wasBorrowed: wasBorrowed) }
    return body(unsafe Span(_unsafeElements: bytes))
  }

  @usableFromInline
  func beginReading() -> (bytes: UnsafeBufferPointer<UInt8>, wasBorrowed: Bool) {
    defer { isBorrowed = true }
    // start..<end is initialized, and those bytes cannot move or be freed while `isBorrowed`.
    let bytes = unsafe UnsafeBufferPointer(start: base.map { unsafe $0 + Int(start) }, count: count)
    return unsafe (bytes, isBorrowed)
  }

  @usableFromInline
  func endReading(wasBorrowed: Bool) { isBorrowed = wasBorrowed }

  /// Removes the first `bytes` bytes. When the last byte is removed, the buffer releases its
  /// memory.
  @inline(__always)
  package func consume(_ bytes: Int) {
    guard bytes <= count else {
      pool.faults.report("more bytes are removed than a buffer holds")
      return removeAll()
    }
    start += Int32(truncatingIfNeeded: bytes)
    if start == end { release() }
  }

  package func removeAll() {
    release()
  }

  /// Lets `body` append bytes. `body` must not remove bytes that it has appended: the buffer would
  /// not know that they were written, and would never wipe them.
  ///
  /// - Parameter bytes: the minimum free space that `body` gets.
  /// - Returns: nil, with nothing appended, if the buffer would hold more than `bytesMax`.
  @inlinable @inline(__always)
  package func withFreeSpace<Result>(
    atLeast bytes: Int, _ body: (inout OutputSpan<UInt8>) -> Result
  ) -> Result? {
    guard let free = unsafe beginWriting(atLeast: bytes) else { return nil }
    var output = unsafe OutputSpan(buffer: free, initializedCount: 0)
    let result = body(&output)
    // `finalize` returns how much of the free space `body` initialized.
    endWriting(unsafe output.finalize(for: free))
    return result
  }

  @usableFromInline
  func beginWriting(atLeast bytes: Int) -> UnsafeMutableBufferPointer<UInt8>? {
    let permitted = Int(bytesMax) - count
    guard bytes <= permitted else { return nil }
    if freeBytes < bytes {
      let isReserved = reserve(for: bytes)
      guard isReserved else { return nil }
    }
    isBorrowed = true
    // end..<capacity is within the buffer's memory, and holds no bytes yet.
    return unsafe UnsafeMutableBufferPointer(
      start: base.map { unsafe $0 + Int(end) }, count: min(freeBytes, permitted))
  }

  @usableFromInline
  func endWriting(_ bytes: Int) {
    end += Int32(truncatingIfNeeded: bytes)
    isBorrowed = false
    if isEmpty { release() }
  }

  /// Appends a copy of `bytes`. Returns false, with nothing appended, if the buffer would hold more
  /// than `bytesMax`.
  package func append(_ bytes: Span<UInt8>) -> Bool {
    let appended: Void? = withFreeSpace(atLeast: bytes.count) { output in
      // The destination is this object's memory and `bytes` belongs to the caller, so they cannot
      // overlap. The span has capacity for all of `bytes`, as requested.
      unsafe bytes.withUnsafeBufferPointer { source in
        unsafe output.withUnsafeMutableBufferPointer { free, count in
          guard let from = source.baseAddress, let to = free.baseAddress else { return }
          unsafe (to + count).initialize(from: from, count: source.count)
          count += source.count
        }
      }
    }
    return appended != nil
  }

  /// Gives a borrowed block back to the pool, and moves the remaining bytes to the buffer's own
  /// allocation. Call it at the end of a time slice.
  ///
  /// - Parameter spare: the free space to add to that allocation, in bytes.
  @inline(__always)
  package func returnBlock(spare: Int) {
    if isLent { move(toCapacity: count + spare) }
  }

  @inline(__always)
  private var freeBytes: Int { Int(capacity &- end) }

  @inline(never)
  private func reserve(for bytes: Int) -> Bool {
    guard !isBorrowed else {
      pool.faults.report("a buffer is written to while its bytes are in use")
      return false
    }
    let needed = count + bytes
    if unsafe base == nil, needed <= BufferPool.blockBytes {
      unsafe base = unsafe pool.lend()
      capacity = Int32(BufferPool.blockBytes)
      isLent = true
      return true
    }
    move(toCapacity: max(needed, 2 * count))
    return true
  }

  /// Moves the bytes to a pool block, if the buffer has no block yet and `newCapacity` fits in one.
  /// Otherwise moves them to a new allocation.
  private func move(toCapacity newCapacity: Int) {
    guard !isBorrowed else {
      return pool.faults.report("a buffer moves while its bytes are in use")
    }
    let count = self.count
    let becomesLent = !isLent && newCapacity <= BufferPool.blockBytes
    // The new memory holds at least `count` bytes. It does not overlap the old memory, which is
    // owned or lent until `release`.
    let moved = unsafe becomesLent ? pool.lend() : .allocate(capacity: newCapacity)
    if let base = unsafe base { unsafe moved.initialize(from: base + Int(start), count: count) }
    release()
    unsafe base = unsafe moved
    capacity = Int32(truncatingIfNeeded: becomesLent ? BufferPool.blockBytes : newCapacity)
    end = Int32(truncatingIfNeeded: count)
    isLent = becomesLent
  }

  /// Clears the memory and gives it back.
  @inline(__always)
  private func release() {
    guard let base = unsafe base else { return }
    guard !isBorrowed else {
      return pool.faults.report("a buffer is emptied while its bytes are in use")
    }
    if isLent {
      unsafe pool.recycle(base, used: Int(end))
    } else {
      // `move` allocated this memory, and its first `end` bytes are initialized.
      unsafe explicit_bzero(base, Int(end))
      unsafe base.deallocate()
    }
    unsafe self.base = nil
    capacity = 0
    start = 0
    end = 0
    isLent = false
  }
}
