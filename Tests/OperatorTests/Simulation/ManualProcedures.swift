import Configuration

@testable import Operator

/// The procedures of docs/certificates.md and of the runbook, which must work as typed, or fail and
/// say why. Each comment that begins with "Exempt" names a history in which they promise less.
struct ManualProcedures {
  let site: SyncSite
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

  private func rotateAndGoBack(_ one: SyncSite.SyncedSource) throws {
    guard let pairs = one.pairs else { return }
    let obstacles = site.obstacles
    // Exempt: without both the environment file and sockets.conf, the host looks like one that has
    // left the setup command, and so has no recorded source.
    if obstacles == [host.layout.environmentFile], !host.exists(host.layout.socketsDropIn) {
      return
    }
    let previous = site.copy(one)
    let wasIntact = site.damagedCopies(of: one).isEmpty
    let backups = site.copies(of: one).map { $0 + "~" }
    let oldBackups = site.read(backups)
    site.write(pairs.fresh, to: one.sources)
    let isReloaded = host.reload()
    guard host.served.contains(pairs.fresh) else {
      let isRefused = (obstacles + one.sources).contains(where: site.isRefused)
      try site.require(!isReloaded && isRefused, "a rotation is served, or its reload fails")
      if obstacles.contains(site.journal) {
        site.outcomes.insert(.blockedByJournal)
      } else if !obstacles.isEmpty {
        site.outcomes.insert(.blockedByMissingSettings)
      } else {
        // Exempt: a rotation that is worse than the installed chain, or older, needs the remedy.
        let isOlder = previous[0] == pairs.rejected[0]
        try site.require(
          isOlder || site.isWorse(pairs.fresh, than: previous), "an acceptable renewal is served")
      }
      return
    }
    site.outcomes.insert(.rotated)

    // Exempt: a damaged pair is nothing to go back to, so the `~` files keep an older certificate.
    guard wasIntact else {
      return try site.require(site.read(backups) == oldBackups, "a damaged pair is no backup")
    }
    try site.require(try site.installBackups(of: one) == .success, "Go back succeeds")
    try site.require(host.served.contains(previous), "Go back serves the previous certificate")
    // Exempt: while another file is damaged, the restart fails, and says why.
    if host.restart() {
      try site.require(host.served.contains(previous), "a restart keeps the previous certificate")
    } else {
      let damaged = site.all.flatMap(site.damagedCopies)
      let errors = host.loadSettings().errors
      try site.require(
        damaged.contains(where: errors.contains), "a failed restart names its file: \(errors)")
    }
    site.outcomes.insert(.wentBack)
  }

  private func renewByAgent(_ one: SyncSite.SyncedSource) throws {
    guard let fresh = one.pairs?.fresh else { return }
    site.write(fresh, to: [site.path("chain.pem"), site.path("key.pem")])
    host.tick()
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
    // Exempt: without the environment file, the other files are unknown, and so is the remedy's command.
    guard host.exists(environment) else { return }
    try site.require(Set(named) == Set(damaged), "no intact file has a FAIL")
    if damaged.isEmpty { return }

    let broken = site.all.filter { !site.damagedCopies(of: $0).isEmpty }
    guard let remedy = site.remedy(among: failures) else {
      return try site.require(broken.contains(where: lacksUsableSource), "a usable source is named")
    }
    let rejected = broken.filter { site.source($0) == $0.pairs?.rejected }
    // Exempt: a chain that was copied into place alone is compared with itself, so a fault that needs
    // a comparison, such as a lost name, passes.
    let worse = broken.filter { site.isWorse(site.source($0), than: site.copy($0)) }
    let intact = site.all.filter { site.damagedCopies(of: $0).isEmpty }
    let backups = site.certificates.flatMap(site.copies).map { $0 + "~" }
    let untouched = intact.flatMap(site.copies) + backups
    let before = site.read(untouched)
    let halves = broken.flatMap(site.copy).compactMap(\.self).filter { $0.hasSuffix("-----\n") }
    let exitCode = host.setUp(remedy)
    guard try site.requireNoRejectedCopy() else { return }
    // Exempt: the setup command refuses a source that clients reject, or that is worse than the
    // remaining chain, and says how to override that.
    if !site.isApplied, (rejected + worse).contains(where: site.hasOfferedOverride) {
      try site.require([.lostName, .unavailable].contains(exitCode), "a refusal has its exit code")
      let isChainInPlace = rejected.contains { site.copy($0)[0] == site.source($0)[0] }
      if isChainInPlace { site.outcomes.insert(.refusedRejectedSource) }
      return
    }

    try site.require(site.isApplied && site.hasProcess, "the remedy works")
    let isWhole = site.all.allSatisfy { site.damagedCopies(of: $0).isEmpty }
    try site.require(isWhole && site.unitFiles.allSatisfy(host.exists), "the remedy ends the FAIL")
    try site.require(site.read(untouched) == before, "the remedy changes no other copy or backup")
    try site.require(halves.allSatisfy(host.files.values.contains), "half a pair is not lost")
    let recorded = Set(host.variables.values)
    try site.require(recorded.isSuperset(of: site.all.flatMap(\.sources)), "no source is dropped")
    site.outcomes.insert(.restored)
  }

  private func lacksUsableSource(_ one: SyncSite.SyncedSource) -> Bool {
    let source = site.read(one.sources)
    return source.contains(nil) || one !== site.token && source == one.contents.last
  }
}
