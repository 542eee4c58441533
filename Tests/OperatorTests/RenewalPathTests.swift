import Configuration
import TLS
import TestSupport
import Testing

@testable import Operator

/// Which files a rotation writes behind a wrapper, and for relative paths.
@Suite struct RenewalPathTests {
  let site: OwnUnitSite
  var host: FakeHost { site.host }

  init() throws {
    site = try OwnUnitSite()
    site.setUnit("ActiveState=active")
  }

  private func isInstalled(as name: String) throws -> Bool {
    try host[file: "\(site.directory)/\(name)"] == Scratch.read(site.second.key)
  }

  private func start(_ command: String) {
    host.systemd.serviceProperties["ExecStart"] = ["{ path=/bin/x ; argv[]=\(command) ; pid=0 }"]
  }

  /// As a copy of the unit finds it, or as an estimate does.
  private func useWrapper(canRunUnits: Bool, options: String = "") {
    host.canRunUnits = canRunUnits
    host.hasWrapper = true
    start("/opt/start $OPTIONS")
    site.setOptions(options)
  }

  // MARK: Wrappers

  @Test(arguments: [true, false]) func aWrapperGetsAWarning(canRunUnits: Bool) throws {
    useWrapper(canRunUnits: canRunUnits)
    #expect(try host.renew(site.second) == .success)
    #expect(try isInstalled(as: "key.pem"))
    let warning = try #require(host.warnings.first)
    for part in ["set-up's names are assumed", "VAULT_REDIRECTOR_CERT_PATH", "--check-replacement"]
    {
      #expect(warning.contains(part))
    }
  }

  /// The second options stand for the packaged unit's, which a wrapper may ignore.
  @Test(arguments: [true, false], [false, true])
  func aRunningServiceCannotReadAMissingChain(canRunUnits: Bool, hasOptions: Bool) throws {
    useWrapper(canRunUnits: canRunUnits, options: hasOptions ? "-c \(site.chain)" : "")
    host[file: site.chain] = nil
    for mode in [FakeHost.RenewalMode.byHand, .hook] {
      #expect(try host.renew(site.second, as: mode) == .configuration)
      #expect(host.steps == 0 && host.hasPrinted("VAULT_REDIRECTOR_CERT_PATH"))
    }
    #expect(try host.renew(site.second, as: .forced) == .success)
    #expect(host.exists(site.chain))
  }

  @Test func aStoppedServiceGetsItsFirstPairBehindAWrapper() throws {
    site.setUnit("")
    useWrapper(canRunUnits: true)
    host[file: site.chain] = nil
    #expect(try host.renew(site.second) == .success)
    #expect(host.warnings.count == 1)
  }

  @Test(arguments: [true, false]) func pathsInTheEnvironmentEndTheWarning(canRunUnits: Bool) throws
  {
    useWrapper(canRunUnits: canRunUnits)
    start("/bin/sh -c exec /usr/bin/vault-redirector -S 127.0.0.1:8500")
    host[file: host.layout.environmentFile] = """
      VAULT_REDIRECTOR_CERT_PATH=\(site.chain)
      VAULT_REDIRECTOR_KEY_PATH=\(site.directory)/site.key
      """
    #expect(try host.renew(site.second) == .success)
    #expect(try isInstalled(as: "site.key"))
    #expect(host.warnings == [])
  }

  @Test func anEstimateStillSeesTheFlagsThatAWrapperPassesOn() throws {
    useWrapper(canRunUnits: false)
    start("/usr/bin/nice /usr/bin/vault-redirector -c \(site.chain) -k \(site.directory)/site.key")
    #expect(try host.renew(site.second) == .success)
    #expect(try isInstalled(as: "site.key"))
  }

  // MARK: Relative paths

  @Test(arguments: ["DIRECTORY", "!DIRECTORY", "~", "!~"], [true, false])
  func aRelativePathBeginsInTheUnitsDirectory(shown: String, canRunUnits: Bool) throws {
    host.canRunUnits = canRunUnits
    host.homes[910] = site.directory
    site.setUnit(
      "User=member;WorkingDirectory=\(shown.replacing("DIRECTORY", with: site.directory))")
    site.setOptions("-c chain.pem -k ./site.key")
    #expect(try host.renew(site.second) == .success)
    #expect(try isInstalled(as: "site.key"))
  }

  @Test(arguments: ["", "WorkingDirectory=!/missing"])
  func withoutADirectoryARelativePathBeginsAtTheRoot(unit: String) throws {
    site.setUnit(unit)
    site.setOptions("-c \(site.chain.dropFirst()) -k \(site.directory.dropFirst())/site.key")
    #expect(try host.renew(site.second) == .success)
    #expect(try isInstalled(as: "site.key"))
  }

  @Test func optionFilesAndCAsBeginThereToo() {
    host[file: "\(site.directory)/options"] = "--cert-path site.crt"
    let invocation = Invocation(
      arguments: ["@options"], environment: ["VAULT_CACERT": "ca.pem"],
      workingDirectory: site.directory)
    #expect(invocation.settings.values(of: .certPath) == ["\(site.directory)/site.crt"])
    #expect(invocation.settings.vaultAuthorities == .file("\(site.directory)/ca.pem"))
  }

  // MARK: A first pair

  @Test func aFirstPairReplacesNothing() throws {
    for path in [site.chain, site.key] { host[file: path] = nil }
    #expect(try host.renew(site.first) == .success)
    #expect(host.hasPrinted("\(site.chain) and \(site.key) had no pair"))
    #expect(!host.hasPrinted("the live one") && host.warnings == [])

    #expect(try host.renew(site.second) == .success)
    #expect(host.hasPrinted("can replace the live one") && !host.hasPrinted("had no pair"))
  }
}
