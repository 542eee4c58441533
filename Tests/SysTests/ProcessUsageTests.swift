import Glibc
import Testing

@testable import Sys

@Test func `the usage of the process is read from the kernel`() throws {
  let usage = ProcessUsage.current()
  let memory = try #require(usage.memory)
  #expect(memory.resident > 1 << 20)
  #expect(memory.resident < memory.mapped)
  #expect((3...usage.descriptorsMax).contains(try #require(usage.descriptors)))
}

@Test func `the process knows its PID and its arguments`() {
  #expect(kernelText(in: "/proc/self/stat")?.hasPrefix("\(getpid()) ") == true)
  #expect(processArguments() == Array(CommandLine.arguments.dropFirst()))
}
