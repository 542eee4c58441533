import Configuration

@testable import Operator

/// The procedures of docs/certificates.md and of the runbook, which must work as typed, or fail and
/// say why. Each comment that begins with "Exempt" names a history in which they promise less.
struct ManualProcedures {
  let site: FollowingSite
  private var host: FakeHost { site.host }

  func check() throws {
    if site.hasProcess {
      for one in site.certificates {
        try site.onSnapshot("rotate \(one.name), and go back") { try rotateAndGoBack(one) }
      }
      if site.certificates.count == 1 {
        try site.onSnapshot("the agent renews") { try renewByAgent(site.certificates[0]) }
      }
    }
    try site.onSnapshot("the diagnosis and its remedy", restoreFiles)
  }

  // MARK: Certificates

  private func rotateAndGoBack(_ one: FollowingSite.Followed) throws {
    guard let pairs = one.pairs else { return }
    let obstacles = site.obstacles
    // Exempt: without both the environment file and sockets.conf, the host looks like one that has
    // left the setup command, and so has no recorded source.
    if obstacles == [host.layout.environmentFile], !host.exists(host.layout.socketsDropIn) {
      return
    }
    let previous = host.served.first(where: pairs.usable.contains)
    site.write(pairs.fresh, to: one.sources)
    let isReloaded = host.reload()
    guard host.served.contains(pairs.fresh) else {
      let isRefused = (obstacles + one.sources).contains(where: site.isRefused)
      try site.require(!isReloaded && isRefused, "a rotation is served, or its reload fails")
      let isDoubtful = pairs.doubtful.contains { $0[0] == site.copy(one)[0] }
      try site.require(isDoubtful || !obstacles.isEmpty, "an acceptable renewal is served")
      if !obstacles.isEmpty { site.outcomes.insert(.blocked) }
      return
    }
    site.outcomes.insert(.rotated)

    guard let previous else { return }
    try site.require(try site.installBackups(of: one) == .success, "Go back succeeds")
    // Exempt: while another file is damaged, the restart fails, and says why.
    let canStart = site.all.allSatisfy { site.damagedCopies(of: $0).isEmpty }
    if canStart { try site.require(host.restart(), "the restart after Go back succeeds") }
    try site.require(host.served.contains(previous), "Go back serves the previous certificate")
    site.outcomes.insert(.wentBack)
  }

  private func renewByAgent(_ one: FollowingSite.Followed) throws {
    guard let fresh = one.pairs?.fresh else { return }
    site.write(fresh, to: [site.path("chain.pem"), site.path("key.pem")])
    let isPending = site.source(one) != one.lastCopied
    if !isPending { host.tick() }
    try site.require(host.served.contains(fresh), "an agent's renewal is served")
    site.outcomes.insert(.renewedByAgent)
  }

  // MARK: Files

  private func restoreFiles() throws {
    // The diagnosis names a journal first, and the settings are undecided until it is rolled back.
    if host.exists(site.journal) {
      let isNamed = try host.failedChecks().contains { $0.message.contains(site.journal) }
      try site.require(isNamed, "a journal has a FAIL")
      try site.require(
        host.recover() == .success && !site.isRefused(site.journal), "recovery ends it")
    }
    let environment = host.layout.environmentFile
    var damaged = site.all.flatMap(site.damagedCopies) + site.unitFiles.filter { !host.exists($0) }
    if !host.exists(environment) {
      damaged = host.exists(host.layout.socketsDropIn) ? [environment] : []
    }
    let failures = try host.failedChecks().filter { $0.check == "installed_file" }
    let named = failures.map { String($0.message.prefix { $0 != " " && $0 != ":" }) }
    try site.require(
      Set(named).isSuperset(of: damaged), "each missing or unloadable file has a FAIL")
    guard host.exists(environment) else { return }
    try site.require(Set(named) == Set(damaged), "no intact file has a FAIL")
    if damaged.isEmpty { return }

    let broken = site.all.filter { !site.damagedCopies(of: $0).isEmpty }
    guard let remedy = site.remedy(among: failures) else {
      return try site.require(broken.contains(where: lacksUsableSource), "a usable source is named")
    }
    // Exempt: the setup command refuses a source that is worse than the remaining chain, and says how
    // to override that.
    let mayBeRefused = broken.contains(where: hasDoubtfulChange)
    let intact = site.all.filter { site.damagedCopies(of: $0).isEmpty }
    let backups = site.certificates.flatMap(site.copies).map { $0 + "~" }
    let untouched = intact.flatMap(site.copies) + backups
    let before = site.read(untouched)
    let halves = broken.flatMap(site.copy).compactMap(\.self).filter { $0.hasSuffix("-----\n") }
    let exitCode = host.setUp(remedy)
    if mayBeRefused, !site.isApplied, [.lostName, .unavailable].contains(exitCode) { return }

    try site.require(site.isApplied && site.hasProcess, "the remedy works")
    let isWhole = site.all.allSatisfy { site.damagedCopies(of: $0).isEmpty }
    try site.require(isWhole && site.unitFiles.allSatisfy(host.exists), "the remedy ends the FAIL")
    try site.require(site.read(untouched) == before, "the remedy changes no other copy or backup")
    try site.require(halves.allSatisfy(host.files.values.contains), "half a pair is not lost")
    let recorded = Set(host.variables.values)
    try site.require(recorded.isSuperset(of: site.all.flatMap(\.sources)), "no source is dropped")
    site.outcomes.insert(.restored)
  }

  private func lacksUsableSource(_ one: FollowingSite.Followed) -> Bool {
    let source = site.read(one.sources)
    return source.contains(nil) || one !== site.token && source == one.contents.last
  }

  private func hasDoubtfulChange(_ one: FollowingSite.Followed) -> Bool {
    let chains = [site.source(one)[0], site.copy(one)[0]]
    return chains[0] != chains[1] && one.pairs?.doubtful.contains { chains.contains($0[0]) } == true
  }
}
