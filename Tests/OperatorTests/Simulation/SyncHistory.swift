import Configuration
import Handover
import TestSupport

@testable import Operator

/// A random sequence of the manual's procedures and of mishaps on one host. After each event,
/// `ManualProcedures` and `SyncRule` must hold.
final class SyncHistory {
  private typealias SyncedSource = SyncSite.SyncedSource

  /// All that the checks depend on.
  private struct State: Equatable {
    let files: [String: String]
    let sources: [SyncSite.Content]
    let refusals: [String]
    let servedPaths: [[String]]?

    init(of site: SyncSite) {
      files = site.host.files
      sources = site.all.map { site.read($0.sources) }
      refusals = site.host.refusals.lines
      servedPaths = site.host.systemd.process?.pairs
    }
  }

  let site: SyncSite
  private var host: FakeHost { site.host }
  private var random: SplitMix
  /// Whether the service presents `chain.pem` to Consul too.
  private let hasClientCertificate: Bool
  private var hold = 5

  init(seed: UInt64, material: SyncMaterial) {
    site = SyncSite(material)
    site.story = ["seed \(seed)"]
    random = SplitMix(seed: seed)
    hasClientCertificate = random.once(in: 3)
    site.certificates = [random.pick([site.ecdsa, site.rsa])]
  }

  func run(length: Int) throws {
    for one in site.all { site.write(one.contents[0], to: one.sources) }
    play()
    try site.require(site.isApplied, "the first set-up succeeds")
    var checked: State?
    for _ in 0..<length {
      // Exempt: a sync installs any pair that loads over a chain that is missing or cut short.
      let withoutChain = site.certificates.filter { site.material.traits(of: site.copy($0)) == nil }
      try nextEvent()
      guard try site.requireNoRejectedCopy(except: withoutChain) else { return }
      // The checks take most of the time, and many events change nothing.
      let state = State(of: site)
      if state == checked { continue }
      checked = state
      try ManualProcedures(site: site).check()
      try SyncRule(site: site).check()
    }
  }

  private func nextEvent() throws {
    let certificate = random.pick(site.certificates)
    let one = random.pick([
      certificate, certificate, site.authorities, site.authorities, site.token,
    ])
    switch random.below(27) {
    case 0...3: write(one.sources, of: one, choice: random.below(one.contents.count))
    case 4, 5:
      write(certificate.sources, of: certificate, choice: random.below(3))
      observe("reload") { _ = host.reload() }
    case 6: try installByHand(certificate)
    case 7: write(site.copies(of: certificate), of: certificate, choice: random.below(3))
    case 8: try goBack(certificate)
    case 9, 10: play()
    case 11: observe("restart") { host.restart() }
    case 12: observe("tick") { host.tick() }
    case 13: delete(one.sources[0])
    case 14...17: try site.certificates.count == 1 ? addCertificate() : retire(certificate)
    case 18: delete(random.pick(site.copies(of: one)))
    case 19: delete(random.pick(site.unitFiles + [host.layout.environmentFile]))
    case 20: cutShort(random.pick(site.copies(of: one)))
    case 21: try interruptSetup()
    case 22: try updateWhileStartsFail()
    case 23:
      site.story.append("boot")
      host.powerCycle()
    case 24, 25: copyOnlyTheChain(of: certificate)
    default: try repair()
    }
  }

  // MARK: Files

  private func write(_ paths: [String], of one: SyncedSource, choice: Int) {
    site.story.append("write \(one.name) \(choice) to \(paths[0])")
    site.write(one.contents[choice], to: paths)
  }

  private func delete(_ path: String) {
    site.story.append("delete \(path)")
    host[file: path] = nil
  }

  private func cutShort(_ path: String) {
    site.story.append("cut \(path) short")
    host[file: path] = host[file: path].map { String($0.dropLast(40)) }
  }

  /// As someone may who wants a refused source served.
  private func copyOnlyTheChain(of one: SyncedSource) {
    if !random.once(in: 3), let rejected = one.pairs?.rejected {
      site.story.append("write the rejected \(one.name) to \(one.sources[0])")
      site.write(rejected, to: one.sources)
    }
    guard let chain = site.source(one)[0] else { return }
    site.story.append("copy only the chain of \(one.name) into place")
    host[file: site.copies(of: one)[0]] = chain
  }

  // MARK: Renewals

  private func observe(_ name: String, _ command: () -> Void) {
    site.story.append(name)
    let isSynced = site.obstacles.isEmpty
    let before = site.all.map(site.copy)
    command()
    for (one, old) in zip(site.all, before) where isSynced && site.source(one) == site.copy(one) {
      if old == site.copy(one) {
        one.lastEqual = site.source(one)
      } else {
        one.lastCopied = site.source(one)
      }
    }
  }

  private func installByHand(_ one: SyncedSource) throws {
    let choice = random.below(one.pairs?.usable.count ?? 1)
    let mode = random.pick([FakeHost.RenewalMode.byHand, .forced, .hook])
    site.story.append("install \(one.name) \(choice), \(mode)")
    let pair = Authority.Pair(certificate: Scratch.file("chain"), key: Scratch.file("key"))
    site.write(one.contents[choice], to: [pair.certificate, pair.key])
    if try host.renew(pair, as: mode) == .success, !host.hasPrinted("skipped") {
      noteCommand(for: one)
    }
  }

  private func goBack(_ one: SyncedSource) throws {
    // The manual allows it only after a rotation of this certificate.
    let backups = site.read(site.copies(of: one).map { $0 + "~" })
    guard one.contents.contains(backups) else { return }
    site.story.append("go back with \(one.name)")
    guard try site.installBackups(of: one) == .success else { return }
    noteCommand(for: one)
    observe("restart") { host.restart() }
  }

  private func noteCommand(for one: SyncedSource) {
    // The command cannot note what a missing source has.
    if !site.source(one).contains(nil) { one.atLastCommand = site.source(one) }
    if site.source(one) == one.pairs?.rejected { one.wasRejectedAtCommand = true }
  }

  // MARK: The setup command

  private func flags(naming certificates: [SyncedSource]) -> String {
    flags(naming: certificates.map(\.sources))
  }

  private func flags(naming pairs: [[String]]) -> String {
    pairs.map { "-c \($0[0]) -k \($0[1])" }.joined(separator: " ")
  }

  /// The whole command, as a playbook has it.
  private func play() {
    var environment = ["CONSUL_HTTP_TOKEN_FILE": site.token.sources[0]]
    if hasClientCertificate {
      environment["CONSUL_CLIENT_CERT"] = site.path("chain.pem")
      environment["CONSUL_CLIENT_KEY"] = site.path("key.pem")
    }
    let pairs = flags(naming: site.certificates)
    site.story.append("play")
    host.setUp(
      "https://127.0.0.1:8501 -S --balancer nlb --hold \(hold) \(pairs) "
        + "--vault-cacert \(site.authorities.sources[0])", environment: environment)
    if site.isApplied { noteSetup(naming: site.all) }
  }

  /// - Returns: whether the new settings are in effect.
  @discardableResult
  private func update(_ arguments: String) -> Bool {
    site.story.append("--update \(arguments)")
    host.setUp("--update \(arguments)")
    return site.isApplied
  }

  private func updateHold() {
    hold = 11 - hold
    update("--hold \(hold)")
  }

  private func noteSetup(naming named: [SyncedSource]) {
    // Set-up keeps a copy only for the same exceptions, so its source counts as copied.
    for one in named where site.source(one) == site.copy(one) || site.isExcepted(one) {
      one.lastCopied = site.source(one)
    }
  }

  private func addCertificate() throws {
    let first = site.certificates[0]
    let second = first === site.rsa ? site.ecdsa : site.rsa
    write(second.sources, of: second, choice: random.below(3))
    let namesCopy = random.once(in: 2)
    var both = [namesCopy ? site.copies(of: first) : first.sources, second.sources]
    // Exempt: without its chain, only the command's order says which certificate is the first.
    if !site.damagedCopies(of: first).contains(site.path("chain.pem")) {
      both.shuffle(using: &random)
    }
    let isUnobstructed = site.isUnobstructed
    let isFirstAcceptable =
      namesCopy
      || site.hasUsableSource(first) && !site.isWorse(site.source(first), than: site.copy(first))
    let losesName = site.losesName(site.source(second), of: site.copy(first))
    let isApplied = update(flags(naming: both))
    if isUnobstructed, isFirstAcceptable {
      try site.require(isApplied != losesName, "a certificate is added unless it lacks a name")
    }
    guard isApplied else { return }
    site.certificates.append(second)
    try site.require(host.served.contains(site.source(second)), "an added certificate is served")
    noteSetup(naming: namesCopy ? [second] : site.certificates)
    site.outcomes.insert(.added)
  }

  /// The command of a retirement, and on a host without an obstacle the remedy of its refusal.
  ///
  /// - Returns: whether the new settings are in effect.
  private func keepOnly(_ remaining: SyncedSource) throws -> Bool {
    let command = flags(naming: [remaining])
    guard site.isUnobstructed else { return update(command) }
    let mayBeWorse = site.isWorse(site.source(remaining), than: site.copy(remaining))
    if update(command) { return true }
    if host.hasPrinted("in place of the source files") {
      site.write(site.copy(remaining), to: remaining.sources)
    } else if !site.hasUsableSource(remaining) {
      try site.require(remaining.sources.contains(where: host.hasPrinted), "a bad source is named")
      site.write(site.copy(remaining), to: remaining.sources)
    } else {
      try site.require(
        mayBeWorse && site.hasOfferedOverride(for: remaining), "a retirement succeeds")
      site.story.append("force the source of \(remaining.name)")
      let source = Authority.Pair(certificate: remaining.sources[0], key: remaining.sources[1])
      try site.require(try host.renew(source, as: .forced) == .success, "the override succeeds")
      noteCommand(for: remaining)
    }
    try site.require(update(command), "a retirement succeeds after its remedy")
    return true
  }

  private func retire(_ retired: SyncedSource) throws {
    let isFirst = site.certificates[0] === retired
    let remaining = site.certificates[isFirst ? 1 : 0]
    let isSettled = site.obstacles.isEmpty && site.damagedCopies(of: remaining).isEmpty
    let isUnchanged = isSettled && site.source(remaining) == remaining.lastCopied
    let renewal = site.copy(remaining)
    guard try keepOnly(remaining) else { return }
    site.certificates = [remaining]
    try site.require(!isUnchanged || host.served == [renewal], "a retirement loses no renewal")
    noteSetup(naming: [remaining])
    site.outcomes.insert(isFirst ? .retiredFirst : .retiredSecond)

    let settings = host[file: host.layout.environmentFile] ?? ""
    for path in ["chain.pem", "key.pem", "other-chain.pem", "other-key.pem"].map(site.path) {
      if !settings.contains(path) { host[file: path] = nil }
      let isRetired = retired.contents.joined().contains(host[file: path + "~"])
      if isRetired { host[file: path + "~"] = nil }
    }
    guard isFirst, host.fault == nil else { return }
    site.write(site.read(remaining.sources), to: retired.sources)
    swap(&remaining.sources, &retired.sources)
    site.write([nil, nil], to: retired.sources)
    try site.require(update(flags(naming: [remaining])), "the source files can be renamed")
  }

  /// The run is killed, or fails and then fails again in its rollback.
  private func interruptSetup() throws {
    let step = 1 + random.below(24)
    let isKilled = random.once(in: 2)
    site.story.append("the next run \(isKilled ? "is killed" : "fails twice") at step \(step)")
    host.fault = (isKilled ? .kill : .error, step)
    host.secondErrorStep = isKilled ? nil : step + 1 + random.below(4)
    defer {
      host.fault = nil
      host.secondErrorStep = nil
    }
    if random.once(in: 2) { return updateHold() }
    try site.certificates.count == 1 ? addCertificate() : retire(random.pick(site.certificates))
  }

  /// The operator tries other settings, and only then finds the cause.
  private func updateWhileStartsFail() throws {
    site.story.append("no start succeeds")
    host.systemd.canStart = false
    if random.once(in: 2) { observe("restart") { host.restart() } }
    let hadProcess = site.hasProcess
    updateHold()
    try site.require(
      hadProcess || !host.exists(site.journal),
      "a service without a process needs none to roll back")
    host.systemd.canStart = true
    observe("restart after the repair") { host.restart() }
  }

  /// By the diagnosis.
  private func repair() throws {
    site.story.append("repair")
    host.recover()
    guard host.exists(host.layout.environmentFile) else { return play() }
    let broken = site.all.filter { !site.damagedCopies(of: $0).isEmpty }
    guard let remedy = site.remedy(among: try host.failedChecks()) else { return }
    host.setUp(remedy)
    if site.isApplied { noteSetup(naming: broken) }
  }
}
