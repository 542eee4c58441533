import Sys
import Testing

struct ByteBufferTests {
  let pool = BufferPool(faults: Faults())

  private func buffer(bytesMax: Int = 1 << 20) -> ByteBuffer {
    ByteBuffer(pool: pool, bytesMax: bytesMax)
  }

  private func contents(_ buffer: ByteBuffer) -> [UInt8] {
    buffer.withBytes { bytes in bytes.indices.map { bytes[$0] } }
  }

  private func append(_ bytes: [UInt8], to buffer: ByteBuffer) -> Bool {
    buffer.append(bytes.span)
  }

  /// Appends as many of the bytes as fit, like a read.
  private func fill(_ buffer: ByteBuffer, _ bytes: ArraySlice<UInt8>) -> Int {
    buffer.withFreeSpace(atLeast: 1) { output in
      let appended = min(bytes.count, output.freeCapacity)
      for byte in bytes.prefix(appended) { output.append(byte) }
      return appended
    } ?? 0
  }

  @Test(arguments: [1, 7, 100, 2048, 5000, 16_384, 40_000], [0, 100])
  func bytesStayInOrderThroughEveryMove(sliceBytes: Int, spare: Int) {
    let buffer = buffer()
    let input = (0..<100_000).map { UInt8(truncatingIfNeeded: $0 &* 31) }
    var offset = 0
    var expected: [UInt8] = []
    var slices = 0
    while offset < input.count, slices < 3000 {
      slices += 1
      let appended = fill(buffer, input[offset..<min(offset + sliceBytes, input.count)])
      #expect(appended > 0)
      expected += input[offset..<offset + appended]
      offset += appended
      let used = expected.count * 2 / 3
      buffer.consume(used)
      expected.removeFirst(used)
      if slices % 3 != 0 { buffer.returnBlock(spare: spare) }
      #expect(contents(buffer) == expected)
    }
    buffer.removeAll()
    #expect(pool.blocksLent == 0)
    #expect(pool.isClean)
  }

  @Test func memoryIsHeldOnlyWhileThereAreBytes() {
    let first = buffer()
    let second = buffer()
    #expect(append([1, 2, 3], to: first))
    #expect(append([9, 9, 9, 9], to: second))
    #expect(pool.blocksLent == 2)
    first.consume(1)
    first.returnBlock(spare: 10)
    #expect(pool.blocksLent == 1)
    #expect(pool.isClean)
    #expect(contents(first) == [2, 3])
    #expect(contents(second) == [9, 9, 9, 9])
    second.consume(4)
    #expect(pool.blocksLent == 0)
    #expect(pool.isClean)
    first.consume(2)
    #expect(first.isEmpty)
    #expect(contents(first) == [])
    // A writer that writes nothing borrows no block.
    first.withFreeSpace(atLeast: 10) { _ in }
    #expect(pool.blocksLent == 0)
  }

  @Test func deinitReturnsTheBlock() {
    do {
      let buffer = buffer()
      #expect(append([1, 2, 3], to: buffer))
    }
    #expect(pool.blocksLent == 0)
    #expect(pool.isClean)
  }

  @Test func nothingIsAppendedBeyondTheLimit() {
    let buffer = buffer(bytesMax: 10)
    #expect(append([UInt8](repeating: 1, count: 8), to: buffer))
    #expect(!append([1, 2, 3], to: buffer))
    #expect(buffer.count == 8)
    let free = buffer.withFreeSpace(atLeast: 1) { $0.freeCapacity }
    #expect(free == 2)
    #expect(append([1, 2], to: buffer))
    #expect(buffer.withFreeSpace(atLeast: 1) { _ in } == nil)
    buffer.consume(1)
    #expect(append([1], to: buffer))
  }

  @Test func aWriterMayUseLessThanItReserved() {
    let buffer = buffer()
    buffer.withFreeSpace(atLeast: 100_000) { output in
      #expect(output.freeCapacity >= 100_000)
      output.append(1)
    }
    #expect(contents(buffer) == [1])
  }

  @Test func scratchIsClearedWhenItsCallEnds() {
    for bytes in [10, 100_000] {
      let sum = pool.withScratch(atLeast: bytes) { output in
        #expect(output.freeCapacity >= bytes)
        for _ in 0..<10 { output.append(7) }
        return output.count
      }
      #expect(sum == 10)
      #expect(pool.blocksLent == 0)
      #expect(pool.isClean)
    }
  }

  @Test func borrowedBytesCannotBeRemoved() async {
    await #expect(processExitsWith: .failure) {
      let buffer = ByteBuffer(pool: BufferPool(faults: Faults()), bytesMax: 10)
      _ = buffer.append([1].span)
      buffer.withBytes { _ in buffer.removeAll() }
    }
    await #expect(processExitsWith: .failure) {
      let buffer = ByteBuffer(pool: BufferPool(faults: Faults()), bytesMax: 10)
      _ = buffer.append([1].span)
      buffer.withBytes { _ in buffer.returnBlock(spare: 0) }
    }
    await #expect(processExitsWith: .failure) {
      let buffer = ByteBuffer(pool: BufferPool(faults: Faults()), bytesMax: 1 << 20)
      _ = buffer.append([1].span)
      buffer.withBytes { _ in _ = buffer.withFreeSpace(atLeast: 1 << 17) { _ in } }
    }
    await #expect(processExitsWith: .failure) {
      ByteBuffer(pool: BufferPool(faults: Faults()), bytesMax: 10).consume(1)
    }
  }
}
