import Configuration
import Handover
import TestSupport
import Testing

@testable import Operator

/// A random sequence of overwrites, commands, set-ups, starts and ticks on one host. After each, the
/// next tick must leave every copy equal to its source, or publish a refusal. A copy of CAs has no key,
/// and may also keep the certificates that the source has renewed.
///
/// The exceptions of that rule are tracked here from the files alone, and not from the host's records.
final class FollowingHistory {
  /// Certificates take long to issue, so all histories share them.
  struct Material {
    /// The contents that each source can get. The first is that of the first set-up.
    let contents: [Copied: [[String]]]
    let pairs: [Authority.Pair]
    /// Two roots with one name and one key, each of which has signed the other.
    let extended: Set<String>
    /// Those, and a third root of that name.
    let namesakes: Set<String>

    init() throws {
      let old = try Authority("old")
      let new = try Authority("new")
      pairs =
        try (1...3).map { try old.issue("localhost", from: "202\($0)0101000000Z") } + [
          try new.issue("localhost"), try old.issue("mail", extensions: "subjectAltName=DNS:mail"),
          try old.issue("localhost", extensions: "subjectAltName=DNS:localhost"),
        ]
      let whole = try pairs.map { try [$0.certificate, $0.key].map(Scratch.read) }
      let renewals = try [Authority("old", existingKey: old.pair.key), Authority("old")]
      let roots = try ([old, new] + renewals).map { try Scratch.read($0.pair.certificate) }
      extended = [roots[0], roots[2]]
      namesakes = extended.union([roots[3]])
      let authorities =
        roots + [
          roots[0] + roots[1], roots[2] + (try Scratch.read(old.pair.key)), "no certificate",
        ]
      contents = [
        .pair: whole + [[whole[1][0], whole[0][1]]],
        .vaultAuthorities: authorities.map { [$0] },
        .consulToken: [["first"], ["second"]],
      ]
    }
  }

  enum Outcome: CaseIterable { case equal, installed, kept, refused, excepted }

  /// One copy, and what its source has had.
  private final class Followed {
    let copied: Copied
    let sources: [String]
    var lastCopied: [String?] = []
    var atLastCommand: [String?] = []
    var lastEqual: [String?] = []

    init(_ copied: Copied) {
      self.copied = copied
      sources = copied.sourceVariables.map(Scratch.file)
    }
  }

  private let host = FakeHost()
  private let material: Material
  private let pair = Followed(.pair)
  private let authorities = Followed(.vaultAuthorities)
  private let token = Followed(.consulToken)
  private var random: SplitMix
  private var story: [String]
  /// What the checks have found, which shows that a history tests something.
  private(set) var outcomes: Set<Outcome> = []

  private var all: [Followed] { [pair, authorities, token] }

  init(seed: UInt64, material: Material) {
    self.material = material
    random = SplitMix(seed: seed)
    story = ["seed \(seed)"]
  }

  func run(length: Int) throws {
    for one in all { write(one.sources, of: one, choice: 0) }
    setUp()
    for _ in 0..<length {
      let one = random.pick([pair, pair, authorities, authorities, token])
      switch random.below(12) {
      case 0...4: write(one.sources, of: one)
      case 5: try renew()
      case 6: setUp()
      case 7: observe("start") { host.followSource() }
      case 8, 9: observe("tick") { host.tick() }
      case 10: write(pair.copied.paths(in: host.layout), of: pair, choice: random.below(3))
      default:
        story.append("delete \(one.sources[0])")
        host[file: one.sources[0]] = nil
      }
      try checkNextTick()
    }
  }

  /// Without a key among CAs.
  private func source(_ one: Followed) -> [String?] {
    let texts = one.sources.map { host[file: $0] }
    guard one === authorities, texts[0]?.contains("PRIVATE KEY") == true else { return texts }
    return [certificates(in: texts).joined()]
  }

  private func certificates(in texts: [String?]) -> [String] {
    let end = "-----END CERTIFICATE-----\n"
    return (texts[0] ?? "").split(separator: end).filter { $0.hasPrefix("-----BEGIN CERT") }
      .map { $0 + end }
  }

  /// The certificates that the copy of the CAs has beside all of its source's; nil if it lacks one.
  private var leftovers: Set<String>? {
    let wanted = Set(certificates(in: source(authorities)))
    let live = Set(certificates(in: copy(authorities)))
    return !wanted.isEmpty && live.isSuperset(of: wanted) ? live.subtracting(wanted) : nil
  }

  /// Whether the copy of the CAs keeps only such certificates, and the source has one too.
  private func keeps(only renewed: Set<String>) -> Bool {
    leftovers?.isSubset(of: renewed) == true
      && !renewed.isDisjoint(with: certificates(in: source(authorities)))
  }

  private func copy(_ one: Followed) -> [String?] {
    one.copied.paths(in: host.layout).map { host[file: $0] }
  }

  // MARK: Events

  private func write(_ paths: [String], of one: Followed, choice: Int? = nil) {
    let contents = material.contents[one.copied] ?? []
    let choice = choice ?? random.below(contents.count)
    story.append("write content \(choice) to \(paths[0])")
    for (path, text) in zip(paths, contents[choice]) { host[file: path] = text }
  }

  private func renew() throws {
    let choice = random.below(material.pairs.count)
    let mode = random.pick([FakeHost.RenewalMode.byHand, .forced, .hook])
    story.append("install pair \(choice), \(mode)")
    guard try host.renew(material.pairs[choice], as: mode) == .success, !host.hasPrinted("skipped")
    else { return }
    // The command cannot note what a missing source has.
    if !source(pair).contains(nil) { pair.atLastCommand = source(pair) }
  }

  private func setUp() {
    let files =
      "-c \(pair.sources[0]) -k \(pair.sources[1]) --vault-cacert \(authorities.sources[0])"
    story.append("set-up")
    let exitCode = host.setUp(
      "127.0.0.1:8500 -S --balancer nlb \(files)",
      environment: ["CONSUL_HTTP_TOKEN_FILE": token.sources[0]])
    guard exitCode == .success else { return }
    // Set-up keeps a copy only for the same exceptions, so its source counts as copied.
    for one in all where source(one) == copy(one) || isExcepted(one) {
      one.lastCopied = source(one)
    }
  }

  private func observe(_ name: String, _ command: () -> ExitCode) {
    story.append(name)
    let before = all.map(copy)
    _ = command()
    for (one, old) in zip(all, before) where source(one) == copy(one) {
      if old == copy(one) { one.lastEqual = source(one) } else { one.lastCopied = source(one) }
    }
  }

  // MARK: The rule

  /// No event edits the copy of the CAs or of the token, so each difference there is a change.
  private func isExcepted(_ one: Followed) -> Bool {
    source(one).contains(nil)
      || one === pair && [one.lastCopied, one.atLastCommand, one.lastEqual].contains(source(one))
  }

  /// Leaves the host as it was, so that two events can also follow each other without a tick.
  private func checkNextTick() throws {
    let files = host.files
    let refusals = host.refusals
    let before = all.map(copy)
    defer {
      host.files = files
      host.refusals = refusals
    }
    try require(
      host.tick() == .success && host.systemctlCalls.isEmpty, "a tick succeeds without a job")
    for (one, old) in zip(all, before) {
      let isRefused = host.refusals.lines.contains {
        $0.contains(one.sources[0]) && $0.contains("Remedy: ")
      }
      let isEqual = source(one) == copy(one)
      let isKept = one === authorities && !isEqual && keeps(only: material.extended)
      let hasNamesake = one === authorities && keeps(only: material.namesakes)
      try require(
        isEqual || isKept || isRefused || isExcepted(one),
        "\(one.copied) equals its source, or is refused")
      try require(!isKept || !isRefused, "an extended root is not refused")
      try require(
        !isRefused || !isEqual && !source(one).contains(nil), "only a difference is refused")
      try require(
        isEqual || hasNamesake || copy(one) == old,
        "a copy changes only to its source, and what that renews")
      try require(
        one !== pair || source(one) != one.lastCopied || !isRefused && copy(one) == old,
        "what was copied is no change")
      if isEqual {
        outcomes.insert(copy(one) == old ? .equal : .installed)
      } else if isKept {
        outcomes.insert(.kept)
      } else {
        outcomes.insert(isRefused ? .refused : .excepted)
      }
    }
    let usable = material.contents[.pair]?.dropLast().contains { $0 == copy(pair) }
    try require(usable == true, "the live key fits the live chain")
    try require(copy(token) == before[2], "only set-up copies a token")
    try require(
      certificates(in: before[1]).allSatisfy(certificates(in: copy(authorities)).contains),
      "only set-up removes a root")
    try require(copy(authorities)[0]?.contains("PRIVATE KEY") == false, "no key is among the CAs")
    try require(host.tick() == .success && !host.hasAskedForLock, "the next tick has nothing to do")
  }

  private func require(_ isKept: Bool, _ invariant: String) throws {
    if isKept { return }
    let lines =
      ["invariant: \(invariant)"] + story + ["output:"] + host.output + host.refusals.lines
    throw SetupHistory.Violation(description: lines.joined(separator: "\n"))
  }
}
