import Configuration
import Testing

@testable import Operator

@Suite struct PauseSetupTests {
  let host = FakeHost()
  let reset = "ExecStop="
  let pause = "ExecStop=-vault-redirector-pause a:9090 [::1]:7"

  private func dropIn(of unit: String = "vault.service") -> String {
    "\(host.layout.unitDirectory)/\(unit).d/pause-redirectors.conf"
  }

  /// - Parameter files: the unit's file, and then its drop-ins.
  private func stopLines(_ files: KeyValuePairs<String, String>) -> [String] {
    for (name, text) in files { host[file: "\(host.root)/\(name)"] = text }
    let paths = files.map { "\(host.root)/\($0.key)" }
    let shown =
      "Id=vault.service\nLoadState=loaded\nFragmentPath=\(paths.first ?? "")\n"
      + "DropInPaths=\(paths.dropFirst().joined(separator: " "))"
    host.vaultUnits = SystemdUnit.all(shown: shown)
    host.setUp("\(simplest) --pause a --pause=[::1]:7")
    return host.lines(in: dropIn()).filter { $0.hasPrefix("ExecStop") }
  }

  @Test func theUnitsOwnCommandsFollowThePause() {
    let unit = """
      [Unit]
      ExecStop=/not/in/this/section
      [Service]
      # ExecStop=/a/comment
      ExecStop = /bin/kill \\
      ; a comment within
      -INT $MAINPID
      ExecStopPost=/bin/true
      """
    #expect(
      stopLines(["vault.service": unit, "override.conf": "[Service]\r\nExecStop=-/b %n\r\n"])
        == [reset, pause, "ExecStop=/bin/kill  -INT $MAINPID", "ExecStop=-/b %n"])
  }

  @Test func commandsThatWereResetOrComeLaterAreNotRepeated() {
    let lines = stopLines([
      "vault.service": "[Service]\nExecStop=/a", "10.conf": "[Service]\nExecStop=",
      "z.conf": "[Service]\nExecStop=/z",
    ])
    #expect(lines == [pause])
  }

  @Test func aUnitWithoutStopCommandsIsNotReset() {
    #expect(stopLines(["vault.service": "[Service]\nExecStopPost=/a"]) == [pause])
  }

  @Test func anEarlierPauseIsReplaced() {
    let earlier = "[Service]\nExecStop=-/usr/local/bin/vault-redirector-pause old:9090"
    #expect(stopLines(["vault.service": "", "10.conf": earlier]) == [reset, pause])
  }

  @Test func theResetGoesWithTheUnitsLastCommand() {
    #expect(
      stopLines(["vault.service": "[Service]\nExecStop=/a"]) == [reset, pause, "ExecStop=/a"])
    let written = host.lines(in: dropIn()).joined(separator: "\n")
    #expect(stopLines(["vault.service": "", "pause-redirectors.conf": written]) == [pause])
  }

  @Test func aLaterResetIsRefused() {
    #expect(stopLines(["vault.service": "", "z.conf": "[Service]\nExecStop=\nExecStop=/z"]) == [])
    #expect(host.hasPrinted("z.conf resets ExecStop="))
  }

  @Test func itGoesWithTheFlag() {
    #expect(stopLines([:]) == [pause])
    host.setUp("\(simplest) --unset pause")
    #expect(host[file: dropIn()] == nil)
  }

  @Test(arguments: ["inactive", "active"]) func itStaysWhileTheUnitIsMasked(state: String) {
    let lines = stopLines(["vault.service": "[Service]\nExecStop=/a"])
    let text = host[file: dropIn()]
    host.vaultUnits = SystemdUnit.all(
      shown: "Id=vault.service\nLoadState=masked\nActiveState=\(state)")
    #expect(host.setUp("--update") == .success && host[file: dropIn()] == text)

    #expect(host.setUp("--update --pause b") == .success)
    let renamed = lines.map { $0.replacing("a:9090 [::1]:7", with: "b:9090") }
    #expect(Array(host.lines(in: dropIn()).suffix(3)) == renamed)
    #expect(host.setUp("--update --unset pause") == .success && host[file: dropIn()] == nil)
  }

  @Test func itSaysWhoNeedsTheAdminPort() {
    host.setUp("\(simplest) --pause a")
    #expect(host.hasPrinted("Port 9090 has no authentication"))
    #expect(host.hasPrinted("this host, the Vault nodes and Prometheus"))
    #expect(!host.hasPrinted("nft "))
  }

  @Test func itNeedsCurl() {
    host.hasCurl = false
    #expect(stopLines([:]) == [])
    #expect(host.hasPrinted("--pause: needs curl"))
  }

  @Test(arguments: ["enabled", "disabled"]) func anAliasIsFollowed(state: String) {
    let name = "snap.vault.vaultd.service"
    let shown = "Id=\(name)\nLoadState=loaded\nUnitFileState=\(state)\n\n"
    host.vaultUnits = SystemdUnit.all(shown: shown + "Id=x\nLoadState=not-found\n\n" + shown)
    #expect(host.vaultUnits.map(\.name) == [name])
    host.setUp("\(simplest) --pause a")
    #expect(host[file: dropIn(of: name)] != nil)
    #expect(host.hasPrinted("No Vault on this host will pause") == (state == "disabled"))
  }

  @Test(arguments: [true, false]) func aNameMustResolveOnceVaultIsUp(isUp: Bool) {
    if !isUp { host.finding = FakeHost.down }
    #expect(host.setUp("\(simplest) --pause typo") == (isUp ? .unavailable : .temporaryFailure))
    #expect(host.hasPrinted("typo does not resolve"))
  }
}
