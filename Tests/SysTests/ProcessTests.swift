import Glibc
import Sys
import Testing

/// Tests that change process-wide state run in a child process.
struct ProcessTests {
  @Test func blockedSignalsWaitUntilTheyAreRead() async {
    await #expect(processExitsWith: .exitCode(7)) {
      SignalReader.block([SIGHUP])
      raise(SIGHUP)
      let reader = try SignalReader([SIGHUP, SIGTERM])
      raise(SIGTERM)
      let signals = [try reader.next(), try reader.next()]
      exit(Set(signals) == [SIGHUP, SIGTERM] ? 7 : 1)
    }
  }

  @Test func sigpipeIsIgnored() async {
    await #expect(processExitsWith: .exitCode(7)) {
      SignalReader.block([])
      raise(SIGPIPE)
      exit(7)
    }
  }

  @Test func sigxfszIsIgnored() async {
    await #expect(processExitsWith: .exitCode(7)) {
      SignalReader.block([])
      raise(SIGXFSZ)
      exit(7)
    }
  }

  @Test func anUnblockedSignalEndsTheProcess() async {
    await #expect(processExitsWith: .signal(SIGTERM)) {
      SignalReader.block([SIGTERM])
      raise(SIGTERM)
      SignalReader.unblock([SIGTERM])
      exit(7)
    }
  }

  @Test func aLongFinalMessageIsWrittenWhole() async throws {
    let result = try #require(
      await #expect(processExitsWith: .exitCode(7), observing: [\.standardErrorContent]) {
        writeToStandardError(String(repeating: "word ", count: 5000))
        exit(7)
      })
    let text = String(decoding: result.standardErrorContent, as: UTF8.self)
    #expect(text.contains(String(repeating: "word ", count: 5000)))
  }

  @Test func theLimitOnDescriptorsIsRaisedAsFarAsItGoes() async {
    await #expect(processExitsWith: .exitCode(7)) {
      let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
      var limit = rlimit(rlim_cur: 64, rlim_max: 128)
      // The kernel reads the structure, and then fills it, during the calls.
      guard unsafe setrlimit(resource, &limit) == 0, FileDescriptor.countMax == 128 else {
        exit(1)
      }
      try FileDescriptor.raiseLimit()
      guard unsafe getrlimit(resource, &limit) == 0 else { exit(1) }
      exit(limit.rlim_cur == 128 ? 7 : 2)
    }
  }

  @Test func theEnvironmentIsReadWhole() {
    let variables = processEnvironment()
    #expect(variables["PATH"]?.isEmpty == false)
    #expect(variables.keys.allSatisfy { !$0.isEmpty && !$0.contains("=") })
  }
}
