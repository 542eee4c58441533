import Configuration
import TestSupport
import Testing

@testable import Operator

/// A random sequence of set-ups, renewals, starts and hand edits on one host. Each command runs once for
/// each of its steps and each kind of fault there, from the same state, and at last without a fault.
final class SetupHistory {
  struct Violation: Error, CustomStringConvertible {
    let description: String
  }

  /// Certificates take long to issue, so all histories share them.
  struct Material {
    let authorities: [String]
    /// Each was issued after the one before.
    let pairs: [Authority.Pair]

    init() throws {
      let authority = try Authority("simulation")
      let other = try Authority("other").pair.certificate
      authorities = [
        authority.pair.certificate, try Scratch.join(authority.pair.certificate, other),
      ]
      pairs = try (1...3).map { try authority.issue("localhost", from: "202\($0)0101000000Z") }
    }
  }

  private typealias State = FakeHost.Snapshot

  private static let variations = [
    "--hold 5", "--port 443", "--passthrough-listen :8082", "--pause a", "--force",
  ]
  private static let mistakes = ["--health-listen :80", "--hold 13"]

  private let host = FakeHost()
  private let material: Material
  /// The files that set-up's command names.
  private let source = Authority.Pair(
    certificate: Scratch.file("source.pem"), key: Scratch.file("source.key"))
  private var random: SplitMix
  private var story: [String]
  /// A line of each hand edit, which some file must keep.
  private var edits: [String] = []
  /// The last set-up that succeeded, unless a file has been edited since.
  private var repeatable: String?

  init(seed: UInt64, material: Material) {
    self.material = material
    random = SplitMix(seed: seed)
    story = ["seed \(seed)"]
    host.vaultUnits = [SystemdUnit(properties: ["Id": ["vault.service"], "LoadState": ["loaded"]])]
  }

  func run(length: Int) throws {
    for number in 0..<length {
      switch number == 0 ? 0 : random.below(8) {
      case 0...2: try setUp()
      case 3: try renewCertificate()
      case 4: renewAuthority()
      case 5...6: try overwriteAndStart()
      default:
        edit()
        repeatable = nil
      }
      try checkRepetition()
    }
  }

  // MARK: Events

  private func setUp() throws {
    try overwriteSource()
    var words = ["--balancer haproxy --vault-seed https://vault-nodes:8200"]
    words += ["-c", source.certificate, "-k", source.key]
    words += ["--vault-cacert", random.pick(material.authorities)]
    words += Self.variations.filter { _ in random.once(in: 3) }
    if random.once(in: 4) { words.append(random.pick(Self.mistakes)) }
    // Otherwise most commands would be refused for what they drop.
    let omitted = ["--hold", "--port", "--passthrough-listen", "--pause"].filter { flag in
      !words.contains { $0.hasPrefix(flag) }
    }
    if !random.once(in: 4) { words += omitted.map { "--unset \($0)" } }
    let line = words.joined(separator: " ")
    story.append("set-up \(line)")
    // Parsing the options takes most of the time, and the same state gives the same plan.
    let arguments = try SetupArguments(line.split(separator: " ").map(String.init))
    let plan = try? Setup(arguments: [], environment: [:], host: host).makePlan(arguments)
    let mustSucceed = host.files.isEmpty && !Self.mistakes.contains(where: words.contains)
    let exitCode = try runWithEveryFault { self.host.setUp(line, plan: $0 ? nil : plan) }
    try require(!mustSucceed || exitCode == .success, "a correct first command succeeds")
    guard exitCode == .success else { return }
    repeatable = line
    try requireIdleStart("a start keeps what set-up has chosen")
  }

  private func renewCertificate() throws {
    let pair = random.pick(material.pairs)
    story.append("install-certificate \(pair.certificate)")
    guard try runWithEveryFault({ _ in try self.host.renew(pair) }) == .success else { return }
    try requireIdleStart("a start keeps the command's pair")
  }

  /// - Returns: the pair's place in `material.pairs`.
  @discardableResult
  private func overwriteSource() throws -> Int {
    let number = random.below(material.pairs.count)
    let pair = material.pairs[number]
    story.append("overwrite the source with \(pair.certificate)")
    let chain = try Scratch.read(pair.certificate)
    if host[file: source.certificate] != chain { repeatable = nil }
    host[file: source.certificate] = chain
    host[file: source.key] = try Scratch.read(pair.key)
    return number
  }

  private func overwriteAndStart() throws {
    let slot = host.layout.slots[0]
    let command = repeatable
    let installedNumber = try material.pairs.firstIndex {
      try Scratch.read($0.certificate) == host[file: slot.chain]
    }
    let number = try overwriteSource()
    let checksum = try #require(try host.checksum(source.certificate))
    let isNew = !host.files.values.contains { $0.contains(checksum) }
    story.append("start")
    _ = try runWithEveryFault { _ in self.host.syncSources() }
    let isInstalled = host[file: slot.chain] == host[file: source.certificate]
    if let installedNumber, number > installedNumber, isNew,
      host.variables["REDIRECTOR_CERT_SOURCE"] != nil
    {
      try require(isInstalled, "a start installs a later pair that no command has seen")
      repeatable = command
    }
    try require(
      isInstalled == (host[file: slot.key] == host[file: source.key]), "the key fits the chain")
    try requireIdleStart("nothing is installed twice")
  }

  private func requireIdleStart(_ invariant: String) throws {
    try require(host.syncSources() == .success && host.steps == 0, invariant)
  }

  private func renewAuthority() {
    let path = "\(host.layout.directory)/ca.pem"
    guard let text = host[file: path] else { return }
    story.append("renew ca.pem")
    edits.append("# renewal \(story.count)\n")
    host[file: path] = text + "# renewal \(story.count)\n"
  }

  private func edit() {
    let path = random.pick([host.layout.environmentFile, host.layout.portDropIn])
    let line = "EDIT\(random.next())=yes\n"
    story.append("edit \(path)")
    edits.append(line)
    host[file: path] = (host[file: path] ?? "") + line
  }

  // MARK: Faults

  private typealias Command = (_ isRepetition: Bool) throws -> ExitCode

  private var state: State {
    get { host.snapshot }
    set { host.snapshot = newValue }
  }

  private func runWithEveryFault(_ command: Command) throws -> ExitCode {
    let old = state
    let exitCode = try command(false)
    let new = state
    let steps = host.steps
    try checkOutcome(old: old, new: exitCode == .success ? new : old)

    for step in stride(from: 1, through: steps, by: 1) {
      for kind in FakeHost.Fault.allCases {
        let length = story.count
        story.append("  with \(kind) at step \(step)")
        state = old
        host.fault = (kind, step)
        let faultyCode = try command(false)
        host.fault = nil
        // Only a second failure, that of the rollback, may leave work for the next command.
        if kind != .kill, exitCode == .success {
          try require(!host.hasPrinted("rollback has failed"), "a rollback succeeds")
          try checkOutcome(
            old: faultyCode == .success ? new : old, new: host.hasPrinted("unchanged") ? old : new,
            isClean: false)
        }
        try checkRepair(old: old, new: new, after: kind, by: command, expecting: exitCode)
        story.removeLast(story.count - length)
      }
      try checkFailingRollback(after: step, old: old, new: new, by: command, expecting: exitCode)
    }
    state = new
    return exitCode
  }

  /// A second error strikes one of the steps that follow the first.
  private func checkFailingRollback(
    after step: Int, old: State, new: State, by command: Command, expecting exitCode: ExitCode
  ) throws {
    let length = story.count
    let second = step + 1 + random.below(12)
    story.append("  with errors at steps \(step) and \(second)")
    state = old
    host.fault = (.error, step)
    host.secondErrorStep = second
    let faultyCode = try command(false)
    host.fault = nil
    host.secondErrorStep = nil
    if host.hasPrinted("rollback has failed") {
      try require(faultyCode != .success, "a failed rollback is no success")
      try require(!host.hasPrinted("unchanged:"), "a failed rollback is not called unchanged")
      try checkRepair(old: old, new: new, after: .kill, by: command, expecting: exitCode)
    } else {
      try checkRepair(old: old, new: new, after: .error, by: command, expecting: exitCode)
    }
    story.removeLast(story.count - length)
  }

  private func checkRepair(
    old: State, new: State, after fault: FakeHost.Fault, by command: Command,
    expecting exitCode: ExitCode
  ) throws {
    if fault == .kill, random.once(in: 3) {
      if random.once(in: 3) {
        host.fault = (.kill, 1 + random.below(12))
        story.append("  and a boot that loses power at step \(host.fault?.step ?? 0)")
        host.powerCycle()
        host.fault = nil
      }
      story.append("  and a boot")
      host.powerCycle()
      // Nobody has run a command yet.
      try checkOutcome(old: old, new: new)
    }
    if random.once(in: 3) {
      host.begin()
      host.fault = (.kill, 1 + random.below(12))
      story.append("  and a kill at step \(host.fault?.step ?? 0) of the repair")
      _ = try? Transaction(on: host)
      host.fault = nil
    }
    switch random.below(32) {
    case 0:
      story.append("  and the same command again")
      try require(try command(true) == exitCode, "the next run needs no --force")
      try checkOutcome(old: new, new: new)
    case 1...4:
      edit()
      _ = try Transaction(on: host)
      try checkEdits()
      edits.removeLast()
    default:
      _ = try Transaction(on: host)
      try checkOutcome(old: old, new: new)
    }
  }

  // MARK: Promises

  /// It ends with the new settings running, or the old ones.
  ///
  /// - Parameter isClean: false if staged files may be left for the next command to remove.
  private func checkOutcome(old: State, new: State, isClean: Bool = true) throws {
    let staged = [".new~", ".old~", ".staged"]
    let files = host.files.filter { path, _ in isClean || !staged.contains(where: path.hasSuffix) }
    let matches = [old, new].filter { $0.files == files }
    try require(!matches.isEmpty, "the files are all old or all new")
    let systemd = host.systemd
    try require(matches.contains { $0.systemd.units == systemd.units }, "the units fit the files")
    for (name, unit) in systemd.units where unit.isActive && name != SystemdUnit.service {
      try require(!unit.isDead, "each socket listens")
      try require(unit.addresses == host.configuredAddresses(of: name), "a socket has its address")
    }
    if let process = systemd.process {
      // An edit takes effect only when the operator restarts.
      func unedited(_ lines: [String]) -> [String] { lines.filter { !$0.hasPrefix("EDIT") } }
      let settings = host.lines(in: host.layout.environmentFile)
      try require(unedited(process.settings) == unedited(settings), "the files' settings run")
      let addresses = systemd.units.values.filter(\.isActive).flatMap(\.addresses)
      let ports = addresses.compactMap { $0.split(separator: ":").last.flatMap { UInt16($0) } }
      try require(process.ports.isSuperset(of: ports), "the process has each port")
    }
    try checkEdits()
  }

  private func checkEdits() throws {
    let texts = host.files.values
    for edit in edits { try require(texts.contains { $0.contains(edit) }, "no edit is lost") }
  }

  /// Repeating a command changes nothing, whatever was renewed since.
  private func checkRepetition() throws {
    guard let repeatable else { return }
    try require(host.setUp(repeatable) == .success, "a repeated command succeeds")
    try require(host.steps == 0, "a repeated command changes nothing")
  }

  private func require(_ isKept: Bool, _ invariant: String) throws {
    if isKept { return }
    let lines = ["invariant: \(invariant)"] + story + ["output:"] + host.output
    throw Violation(description: lines.joined(separator: "\n"))
  }
}
