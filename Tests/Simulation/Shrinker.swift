import Glibc

/// Looks for the shortest script that fails in the same way. First it leaves out operations, in
/// smaller and smaller groups (Zeller's delta debugging), then it sets bytes to zero.
struct Shrinker {
  private(set) var script: Script
  private(set) var failure: Attempt.Failure
  private(set) var attempts = 0
  private let timeoutSeconds: Int
  private let end: Int

  init(_ script: Script, _ failure: Attempt.Failure, seconds: Int) {
    self.script = script
    self.failure = failure
    // Every attempt that hangs takes this many seconds.
    timeoutSeconds = failure.detail == "the process hangs" ? 3 : 10
    end = processorSeconds() + seconds
  }

  private var hasTime: Bool { processorSeconds() < end }

  mutating func shrink() throws {
    // Operations after the failure are rarely needed to reproduce it.
    if let step = failure.step, step + 1 < script.operations.count {
      _ = try keepIfFailing(script.operations.prefix(step + 1))
    }
    var size = script.operations.count / 2
    while size > 0, hasTime {
      var start = 0
      while start < script.operations.count, hasTime {
        let end = min(start + size, script.operations.count)
        let rest = script.operations[..<start] + script.operations[end...]
        let stillFails = try keepIfFailing(rest)
        if !stillFails { start = end }
      }
      size /= 2
    }
    try simplifySettings()
    try simplifyOperations()
  }

  private mutating func simplifySettings() throws {
    for index in 0..<Settings.bytes where script.settings.encoded[index] != 0 && hasTime {
      var simpler = script
      simpler.settings.encoded[index] = 0
      _ = try keepIfFailing(simpler)
    }
  }

  private mutating func simplifyOperations() throws {
    let changes: [(inout Operation) -> Void] = [
      { $0.skipsIteration = false }, { $0.b = 0 }, { $0.a = 0 },
    ]
    for index in script.operations.indices where hasTime {
      for change in changes where hasTime {
        var simpler = script
        change(&simpler.operations[index])
        if simpler != script { _ = try keepIfFailing(simpler) }
      }
    }
  }

  private mutating func keepIfFailing(_ operations: some Sequence<Operation>) throws -> Bool {
    try keepIfFailing(Script(settings: script.settings, operations: Array(operations)))
  }

  private mutating func keepIfFailing(_ candidate: Script) throws -> Bool {
    attempts += 1
    let attempt = try Attempt(
      ["--script", candidate.hexadecimal, "--patience", "\(timeoutSeconds)"], isQuiet: true)
    guard let found = attempt.failure, found.kind == failure.kind else { return false }
    script = candidate
    failure = found
    return true
  }
}
