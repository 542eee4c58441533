@testable import Simulation

/// Created once, because making certificates takes long. libFuzzer calls `fuzz` on one thread only.
nonisolated(unsafe) private let runner = try? Runner()

@c(LLVMFuzzerTestOneInput)
func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  // libFuzzer owns `count` bytes at `data` during this call.
  let bytes = unsafe Array(UnsafeBufferPointer(start: data, count: count))
  guard let runner = unsafe runner else { fatalError("the simulation cannot be set up") }
  let script = Script(bytes: bytes)
  // Each crowd makes every later step slower. Dozens take so long that it looks like a hang, and
  // show nothing that two do not. With -1, libFuzzer does not keep the input.
  if script.operations.count(where: { $0.code == .crowd }) > 2 { return -1 }
  let outcome = runner.run(script)
  if let violation = outcome.violation { fatalError("operation \(outcome.step): \(violation)") }
  return 0
}
