import Sys
import TestSupport
import Testing

@testable import Configuration
@testable import Operator

/// Two hosts get one random command. Then one gets a change by `--update`, and the other by a whole
/// command. Then both lose some settings by `--unset`. The seeds share the table of options, so that each option is changed at least once.
@Suite struct UpdatePropertyTests {
  private static let seeds = 4

  @Test(arguments: Seeds.sample(Array(0..<seeds)))
  func anUpdateEqualsTheWholeCommand(seed: Int) throws {
    var random = SplitMix(seed: UInt64(seed))
    let maker = try CommandMaker()
    var untested = CommandMaker.keys.enumerated().filter { $0.offset % Self.seeds == seed }.map(
      \.element)
    for _ in 1...100 where !untested.isEmpty {
      let keys = Array(untested.shuffled(using: &random).prefix(1 + random.below(6)))
      let command = maker.wholeCommand(with: &random)
      if try compare(command, maker.change(of: keys, with: &random), &random) {
        untested.removeAll(where: keys.contains)
      }
    }
    #expect(untested == [], "no valid command has changed these")
  }

  /// - Returns: false if a command is invalid.
  private func compare(_ command: RandomCommand, _ change: RandomCommand, _ random: inout SplitMix)
    throws -> Bool
  {
    let updated = FakeHost()
    let restated = FakeHost()
    guard try updated.run(command, &random) == .success else { return false }
    try #require(try restated.run(command, &random) == .success)
    let story = Comment(rawValue: "\(command), then \(change)")

    let before = updated.files
    #expect(updated.setUp("--update") == .success && updated.steps == 0, story)
    #expect(updated.files == before && updated.losses == nil, story)

    let offered = updated.offer
    let exitCode = try updated.run(change, isUpdate: true, &random)
    let variables = restated.variables
    let whole = command.changed(by: change)
    // A new setting may outrank a stored variable, and the whole command may have shorter lists.
    let gone = command.variables.keys.filter {
      variables[$0] != nil && updated.variables[$0] == nil
    }
    var extra = gone.flatMap { ["--unset", $0] }
    let offersLess =
      updated.offer.certificates < offered.certificates
      || updated.offer.addresses.isStrictSubset(of: offered.addresses)
    if exitCode == .success, offersLess {
      #expect(try restated.run(whole, adding: extra, &random) == .configuration, story)
      extra.append("--force")
    }
    let restatedCode = try restated.run(whole, adding: extra, &random)
    #expect(restatedCode == exitCode, story)
    #expect(updated.comparableFiles == restated.comparableFiles, story)
    guard exitCode == .success else { return false }
    for host in [updated, restated] {
      checkLosses(on: host, from: command, to: whole, variables)
    }
    #expect(try updated.run(change, isUpdate: true, &random) == .success, story)
    #expect(updated.steps == 0 && updated.losses == nil, story)

    try compareRemoval(from: whole, updated, restated, &random)
    try checkSpellings(of: whole, &random)
    return true
  }

  /// Both hosts have `command`.
  private func compareRemoval(
    from command: RandomCommand, _ updated: FakeHost, _ restated: FakeHost, _ random: inout SplitMix
  ) throws {
    let repetition = try restated.run(command, &random)
    #expect(repetition == .success && restated.steps == 0 && restated.losses == nil, "\(command)")

    // Not a variable that another one outranks, which was never stored.
    var command = command
    command.variables = command.variables.filter { updated.variables[$0.key] != nil }
    let (smaller, names) = command.withoutSomeSettings(&random)
    if names.isEmpty { return }
    let story = Comment(rawValue: "\(command), without \(names)")
    let unset = ["--unset", names.joined(separator: ",")]
    let before = restated.variables
    let exitCode = updated.setUp(words: ["--update"] + unset)
    if exitCode == .success, command.hasSettingThatMatters(beside: smaller) {
      #expect(try restated.run(smaller, adding: ["--dry-run"], &random) == .configuration, story)
    }
    #expect(try restated.run(smaller, adding: unset, &random) == exitCode, story)
    #expect(updated.comparableFiles == restated.comparableFiles, story)
    guard exitCode == .success else { return }
    for host in [updated, restated] {
      checkLosses(on: host, from: command, to: smaller, before)
      #expect(!host.hasPrinted("warning: this command"), story)
    }
    #expect(try updated.run(smaller, &random) == .success && updated.steps == 0, story)
  }

  /// A command is never refused for a spelling alone.
  private func checkSpellings(of command: RandomCommand, _ random: inout SplitMix) throws {
    let host = FakeHost()
    for spelling in [command, command.respelled, command] {
      #expect(try host.run(spelling, &random) == .success, "\(spelling): \(host.output)")
    }
  }

  /// - Parameter before: the environment file's variables before the last run.
  private func checkLosses(
    on host: FakeHost, from old: RandomCommand, to new: RandomCommand, _ before: [String: String]
  ) {
    var expected = old.pause.filter { !new.pause.contains($0) }.map { "--pause=\($0)" }
    if old.balancer != new.balancer { expected.append("--balancer=\(old.balancer ?? "")") }
    for (key, values) in old.options where key != .clusterId {
      let isCopied = FileKind(namedBy: key.name) != nil || key == .certPath || key == .keyPath
      for value in values where !isCopied && new.options[key]?.contains(value) != true {
        expected.append(key == .consulHostPort ? value : "\(key)=\(value)")
      }
    }
    expected = expected.map { shellWord($0) }
    for (name, value) in before where host.variables[name] != value {
      if name.hasSuffix("_SOURCE") { expected.append(value) }
      // A copy's path is not the same on both hosts.
      if old.variables[name] != nil, host.variables[name] == nil || name != "CONSUL_HTTP_TOKEN_FILE"
      {
        expected.append("\(name)=")
      }
    }
    for part in expected { #expect(host.losses?.contains(part) == true, "\(old), then \(new)") }
    #expect(!host.hasPrinted("hunter2"))
  }
}

extension FakeHost {
  fileprivate func run(
    _ command: RandomCommand, isUpdate: Bool = false, adding extra: [String] = [],
    _ random: inout SplitMix
  ) throws -> ExitCode {
    let (words, variables) = try command.spelled(with: &random)
    guard isUpdate else { return setUp(words: extra + words, environment: variables) }
    return setUp(words: ["--update"] + words + variables.map { "\($0)=\($1)" })
  }

  /// What clients can use, as the running process and systemd have it. The addresses lack their port.
  fileprivate var offer: (certificates: Int, addresses: Set<String>) {
    let listened = systemd.units[SystemdUnit.socket]?.addresses ?? []
    let addresses = listened.map { $0.split(separator: ":").dropLast().joined(separator: ":") }
    return (served.count, Set(addresses))
  }

  /// The line on what the last run has taken away.
  fileprivate var losses: Substring? {
    output.flatMap { $0.split(separator: "\n") }.first {
      $0.hasPrefix("This replaces or removes: ") || $0.hasPrefix("warning: this command replaces")
    }
  }

  /// Without this host's directory, the checksum of the text that has it, and the backup of `--force`.
  fileprivate var comparableFiles: [String: [String]] {
    let entries = files.filter { !$0.key.hasPrefix(layout.environmentFile + "~") }.map {
      path, text in
      let lines = text.split(separator: "\n").filter {
        !$0.hasSuffix("  " + layout.environmentFile)
      }
      return (String(path.dropFirst(root.count)), lines.map { $0.split(separator: root).joined() })
    }
    return Dictionary(uniqueKeysWithValues: entries)
  }
}
