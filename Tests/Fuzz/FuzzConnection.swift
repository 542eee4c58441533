@testable import Simulation

/// Created once, because making certificates takes long. libFuzzer calls `fuzz` on one thread only.
nonisolated(unsafe) private let runner = try? Runner()

@c(LLVMFuzzerTestOneInput)
func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  // libFuzzer owns `count` bytes at `data` during this call.
  let bytes = unsafe Array(UnsafeBufferPointer(start: data, count: count))
  guard let runner = unsafe runner else { fatalError("the simulation cannot be set up") }
  let script = Script(bytes: bytes)
  // Each burst slows every later step. Dozens look like a hang, and find no more than two do.
  // Returning -1 keeps the input out of libFuzzer's corpus.
  let bursts = script.operations.count { $0.code == .burst }
  if bursts > 2 { return -1 }
  let outcome = runner.run(script)
  if let violation = outcome.violation { fatalError("operation \(outcome.step): \(violation)") }
  return 0
}
