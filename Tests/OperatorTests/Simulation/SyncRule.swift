import Configuration
import Handover

@testable import Operator

/// The next tick must leave every copy equal to its source, or publish a refusal. A copy of CAs has no
/// key, and may also keep the certificates that the source has renewed.
struct SyncRule {
  let site: SyncSite
  private var host: FakeHost { site.host }

  func check() throws {
    guard site.obstacles.isEmpty else { return }
    try site.onSnapshot("the next tick") {
      let intact = site.all.filter { site.damagedCopies(of: $0).isEmpty }
      let before = intact.map(site.copy)
      try site.require(
        host.tick() == .success && host.systemctlCalls.isEmpty, "a tick succeeds without a job")
      for (one, old) in zip(intact, before) { try check(one, whoseCopyWas: old) }
      try site.require(
        host.tick() == .success && !host.hasAskedForLock, "the next tick has nothing to do")
    }
  }

  private func check(_ one: SyncSite.SyncedSource, whoseCopyWas old: SyncSite.Content) throws {
    let source = site.source(one)
    let copy = site.copy(one)
    let isRefused = host.refusals.lines.contains {
      $0.hasPrefix(site.copies(of: one)[0]) && $0.contains(one.sources[0])
        && $0.contains("Remedy: ")
    }
    let isEqual = source == copy
    let isAuthorities = one === site.authorities
    let isKept = isAuthorities && !isEqual && keeps(only: site.material.extended)
    let hasNamesake = isAuthorities && keeps(only: site.material.namesakes)
    try site.require(
      isEqual || isKept || isRefused || site.isExcepted(one),
      "\(one.name) equals its source, or is refused")
    try site.require(!isKept || !isRefused, "an extended root is not refused")
    try site.require(
      !isRefused || !isEqual && !source.contains(nil), "only a difference is refused")
    try site.require(
      isEqual || hasNamesake || copy == old,
      "a copy changes only to its source, and what that renews")
    try site.require(
      one.pairs == nil || source != one.lastCopied || !isRefused && copy == old,
      "what was copied is no change")
    try site.require(site.damagedCopies(of: one).isEmpty, "a usable copy stays usable")
    try site.require(one !== site.token || copy == old, "only set-up copies a token")
    if isAuthorities {
      try site.require(
        site.certificates(in: old).allSatisfy(site.certificates(in: copy).contains),
        "only set-up removes a root")
      try site.require(copy[0]?.contains("PRIVATE KEY") == false, "no key is among the CAs")
    }

    if isEqual {
      site.outcomes.insert(copy == old ? .equal : .installed)
    } else if isKept {
      site.outcomes.insert(.kept)
    } else {
      site.outcomes.insert(isRefused ? .refused : .excepted)
    }
  }

  /// Whether the copy of the CAs has all of its source's certificates, and beside them only such ones,
  /// of which the source has one too.
  private func keeps(only renewed: Set<String>) -> Bool {
    let wanted = Set(site.certificates(in: site.source(site.authorities)))
    let installed = Set(site.certificates(in: site.copy(site.authorities)))
    return installed.isSuperset(of: wanted) && installed.subtracting(wanted).isSubset(of: renewed)
      && !renewed.isDisjoint(with: wanted)
  }
}
