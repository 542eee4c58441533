import Configuration
import TestSupport

@testable import Operator

/// A host, and what its operator knows from its history. Every expected result comes from here, and
/// never from the host's records or from the program's code.
final class SyncSite {
  typealias Content = SyncMaterial.Content

  /// What the checks have found, which shows that the histories test something.
  enum Outcome: CaseIterable {
    case equal, installed, kept, refused, excepted
    case rotated, wentBack, renewedByAgent, restored, refusedRejectedSource
    case blockedByJournal, blockedByMissingSettings, added, retiredFirst, retiredSecond
  }

  /// One source, and what it has had.
  final class SyncedSource {
    let name: String
    var sources: [String]
    /// What events write into it.
    let contents: [Content]
    /// Nil unless this is a certificate.
    let pairs: SyncMaterial.Pairs?
    var lastCopied: Content = []
    var atLastCommand: Content = []
    var lastEqual: Content = []
    /// Exempt: the install command records whatever the source has then, as it does for `--force`. If
    /// that source's chain is later copied into place, the setup command takes it for a forced one.
    var wasRejectedAtCommand = false

    init(_ name: String, contents: [Content], pairs: SyncMaterial.Pairs? = nil) {
      self.name = name
      self.contents = contents
      self.pairs = pairs
      sources = contents[0].indices.map { Scratch.file("\(name)-\($0)") }
    }
  }

  let host = FakeHost()
  let material: SyncMaterial
  let ecdsa: SyncedSource
  let rsa: SyncedSource
  let authorities: SyncedSource
  let token: SyncedSource
  /// That of `chain.pem`, and then that of `other-chain.pem`.
  var certificates: [SyncedSource] = []
  var story: [String] = []
  var outcomes: Set<Outcome> = []

  init(_ material: SyncMaterial) {
    self.material = material
    ecdsa = SyncedSource("ecdsa", contents: material.ecdsa.all, pairs: material.ecdsa)
    rsa = SyncedSource("rsa", contents: material.rsa.all, pairs: material.rsa)
    authorities = SyncedSource("ca", contents: material.authorities)
    token = SyncedSource("token", contents: material.tokens)
    host.unitVariables["OPTIONS"] =
      "-S -c \(path("chain.pem")) -k \(path("key.pem")) 127.0.0.1:8500"
  }

  // MARK: Files

  var all: [SyncedSource] { certificates + [authorities, token] }
  var unitFiles: [String] {
    [host.layout.portDropIn, host.layout.socketsDropIn, host.layout.consulDropIn]
  }
  var journal: String { path("transaction.applying") }
  var hasProcess: Bool { host.systemd.process != nil }

  func path(_ name: String) -> String { "\(host.layout.directory)/\(name)" }
  func read(_ paths: [String]) -> Content { paths.map { host[file: $0] } }

  func write(_ content: Content, to paths: [String]) {
    for (path, text) in zip(paths, content) { host[file: path] = text }
  }

  func copies(of one: SyncedSource) -> [String] {
    if one === authorities { return [path("ca.pem")] }
    if one === token { return [path("consul-token")] }
    let prefix = one === certificates[0] ? "" : "other-"
    return [path(prefix + "chain.pem"), path(prefix + "key.pem")]
  }

  func copy(_ one: SyncedSource) -> Content { read(copies(of: one)) }

  /// Without a key among CAs.
  func source(_ one: SyncedSource) -> Content {
    let texts = read(one.sources)
    guard one === authorities, texts[0]?.contains("PRIVATE KEY") == true else { return texts }
    return [certificates(in: texts).joined()]
  }

  func certificates(in texts: Content) -> [String] {
    let end = "-----END CERTIFICATE-----\n"
    return (texts[0] ?? "").split(separator: end).filter { $0.hasPrefix("-----BEGIN CERT") }
      .map { $0 + end }
  }

  /// The copies that are missing or cut short, or else a key that is another certificate's.
  func damagedCopies(of one: SyncedSource) -> [String] {
    let paths = copies(of: one)
    let damaged = paths.filter { path in
      let text = host[file: path] ?? ""
      return one === token ? text.isEmpty : !text.hasSuffix("-----\n")
    }
    guard damaged.isEmpty, let pairs = one.pairs else { return damaged }
    return (pairs.usable + [pairs.fresh]).contains(copy(one)) ? [] : [paths[1]]
  }

  /// The files because of which no source is installed.
  var obstacles: [String] {
    let environment = host.layout.environmentFile
    return [journal].filter(host.exists) + (host.exists(environment) ? [] : [environment])
  }

  /// Whether a published refusal has a remedy, and names this file.
  func isRefused(_ path: String) -> Bool {
    host.refusals.lines.contains { $0.contains(path) && $0.contains("Remedy: ") }
  }

  /// No event edits the copy of the CAs or of the token, so each difference there is a change.
  func isExcepted(_ one: SyncedSource) -> Bool {
    source(one).contains(nil)
      || one.pairs != nil
        && [one.lastCopied, one.atLastCommand, one.lastEqual].contains(source(one))
  }

  /// Whether nothing but the certificates that it names can make a setup command fail.
  var isUnobstructed: Bool {
    host.fault == nil && obstacles.isEmpty && all.allSatisfy { damagedCopies(of: $0).isEmpty }
  }

  // MARK: Certificates

  func losesName(_ new: Content, of old: Content) -> Bool {
    guard let new = material.traits(of: new), let old = material.traits(of: old) else {
      return false
    }
    return !new.names.isSuperset(of: old.names)
  }

  /// Whether `new` lacks a name of `old`, or is from another CA whose root may be unknown. A command
  /// can replace the CAs as well, so both their copy and their source must have that root.
  func isWorse(_ new: Content, than old: Content) -> Bool {
    if losesName(new, of: old) { return true }
    guard let new = material.traits(of: new), let old = material.traits(of: old) else {
      return false
    }
    let isKnown = [copy(authorities), source(authorities)].allSatisfy {
      !new.roots.isDisjoint(with: certificates(in: $0))
    }
    let canLoadRoots = damagedCopies(of: authorities).isEmpty
    return new.roots != old.roots && !(isKnown && canLoadRoots)
  }

  func hasUsableSource(_ one: SyncedSource) -> Bool {
    one.pairs?.usable.contains(source(one)) == true
  }

  /// No event forces such a pair, so only a skipped check can install it.
  ///
  /// - Parameter exempt: further certificates for which that is known to happen.
  /// - Returns: false after an exempt case, which ends the history.
  func requireNoRejectedCopy(except exempt: [SyncedSource] = []) throws -> Bool {
    let rejected = certificates.filter { copy($0) == $0.pairs?.rejected }
    for one in rejected where !one.wasRejectedAtCommand {
      try require(exempt.contains { $0 === one }, "no command installs a pair that clients reject")
    }
    return rejected.isEmpty
  }

  // MARK: Commands

  /// Whether the last setup command has put its settings into effect, or has found them there.
  var isApplied: Bool {
    ["changed: the new settings", "unchanged: nothing", "changed: an interrupted"].contains {
      host.output.last?.hasPrefix($0) == true
    } && host.hasPrinted("running the diagnosis")
  }

  /// "Go back", up to its restart.
  func installBackups(of one: SyncedSource) throws -> ExitCode {
    let backups = copies(of: one).map { $0 + "~" }
    guard backups.allSatisfy(host.exists) else { return .noInput }
    let pair = Authority.Pair(certificate: backups[0], key: backups[1])
    let exitCode = try host.renew(pair)
    let asksForForce = [.lostName, .unavailable].contains(exitCode)
    return asksForForce ? try host.renew(pair, as: .forced) : exitCode
  }

  /// Whether the last command has refused this source, and printed how to override that.
  func hasOfferedOverride(for one: SyncedSource) -> Bool {
    let files = one.sources.joined(separator: " ")
    return host.hasPrinted("first run: vault-redirector-install-certificate --force \(files)")
  }

  /// The arguments of the diagnosis's remedy for its files; nil if it has to ask for something.
  func remedy(among failures: [CheckResult]) -> String? {
    let remedy = failures.first { $0.check == "installed_file" }?.remedy ?? ""
    let parts = remedy.split(separator: "`")
    guard parts.count > 1, !parts[1].contains("/PATH/TO/") else { return nil }
    return String(parts[1].trimmingPrefix("vault-redirector-setup "))
  }

  // MARK: Checks

  /// Leaves the host as it was, so that two events can follow each other without any check's effects.
  func onSnapshot(_ name: String, _ check: () throws -> Void) throws {
    let snapshot = host.snapshot
    let sources = certificates.map { read($0.sources) }
    story.append("check: \(name)")
    try check()
    story.removeLast()
    host.snapshot = snapshot
    for (one, content) in zip(certificates, sources) where read(one.sources) != content {
      write(content, to: one.sources)
    }
  }

  func require(_ isKept: Bool, _ invariant: @autoclosure () -> String) throws {
    if isKept { return }
    let lines =
      ["invariant: \(invariant())"] + story + ["output:"] + host.output + host.refusals.lines
    throw SetupHistory.Violation(description: lines.joined(separator: "\n"))
  }
}
