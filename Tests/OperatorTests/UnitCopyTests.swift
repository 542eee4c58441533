import Configuration
import Testing

@testable import Operator

/// The text of a copy of the service's unit.
@Suite struct UnitCopyTests {
  private static let start = "ExecStart=/usr/bin/vault-redirector"
  private static let running = ["ActiveState": ["active"], "SubState": ["running"]]

  /// - Parameter inherited: the settings of a drop-in for all services.
  private func copy(_ unit: String, loaded: [String: [String]] = [:], inherited: String = "")
    -> UnitCopy
  {
    UnitCopy(
      name: "copy", service: SystemdUnit(properties: loaded),
      original: UnitFile("[Service]\n\(unit)\n\(inherited)"),
      inherited: UnitFile("[Service]\n" + inherited))
  }

  /// The values of a key in the order in which systemd reads them, for the diagnosis and the trial.
  private func values(of key: String, in copy: UnitCopy) throws -> [String] {
    let dropIn = UnitFile(copy.oneShot(outputIn: "/run/copy").joined(separator: "\n"))
    let diagnosis = UnitFile(try copy.text(running: .diagnose))
    let trial = UnitFile(copy.textOpening(["/a"], with: "/bin/new"))
    #expect(diagnosis.values(of: key) == trial.values(of: key))
    return [diagnosis, copy.inherited, dropIn].flatMap { $0.values(of: key) }
  }

  @Test(arguments: [
    ("/usr/bin/vault-redirector -S", ""), ("-+/usr/bin/vault-redirector", "+"),
    ("!/bin/sh -c 'exec vault-redirector'", "!"), ("\"@!!/opt/start\" name +1", "!!"),
  ])
  func theCopyRunsThisProgramWithTheUnitsPrivileges(start: String, prefix: String) {
    let text = copy("ExecStart=\(start)").textOpening(["/a"], with: "/bin/new")
    let command = #""\#(prefix)/bin/new" "--operator" "open-files" "/a""#
    #expect(UnitFile(text).values(of: "ExecStart") == [command])
  }

  @Test(arguments: [
    ("/usr/bin/vault-redirector -S", false), ("\"/usr/bin/vault-redirector\" -S", false),
    ("-vault-redirector", false), ("/bin/sh -c vault-redirector", true), ("/opt/start", true),
  ])
  func onlyAnotherProgramIsAWrapper(start: String, isWrapper: Bool) {
    #expect(copy("ExecStart=\(start)").hasWrapper == isWrapper)
  }

  @Test(arguments: [
    ("/etc/a.d/old.conf", "remove the ExecStart= lines"), ("/etc/a.service", "correct the line"),
  ])
  func anErrorNamesTheFileThatRunsAnotherProgram(file: String, remedy: String) throws {
    var wrapped = copy("ExecStart=/opt/start")
    wrapped.startFile = file
    let error = try #require(throws: CommandError.self) { try wrapped.text(running: .tryStart) }
    var python = copy("ExecStart=/usr/local/bin/vault-redirector -S")
    python.startFile = file
    let hint = try #require(python.otherProgram(than: "/usr/bin/vault-redirector"))
    for message in [error.message, hint] {
      #expect(message.hasPrefix("\(file): ExecStart= "))
      #expect(message.contains(remedy))
    }
    #expect(python.otherProgram(than: "/usr/local/bin/vault-redirector") == nil)
  }

  @Test func aPathStaysOneWordThatSystemdDoesNotExpand() {
    #expect(UnitFile.quoted("/a b\"\n%n$X\\é") == #""/a b\x22\x0a%%n$$X\x5c\xc3\xa9""#)
  }

  @Test func theCopyHasTheLoadedAccountAndNoDirectoryOfTheService() {
    let loaded = ["User": ["front"], "SupplementaryGroups": ["tls a"], "DynamicUser": ["no"]]
    let lines = copy("DynamicUser=yes\nStateDirectory=vault-redirector", loaded: loaded).onlyRights
    let account = [
      "User=front", "Group=", "DynamicUser=false", "SupplementaryGroups=",
      "SupplementaryGroups=tls a",
    ]
    #expect(lines.starts(with: account))
    for kind in ["Runtime", "State", "Cache", "Logs", "Configuration"] {
      #expect(lines.contains("\(kind)Directory="))
    }
  }

  @Test(arguments: ["Failure", "Success", "StartLimit", "JobTimeout"])
  func theCopyRunsNoAction(kind: String) {
    let lines = copy("FailureAction=reboot").oneShot(outputIn: "/run/copy")
    let unitSection = lines.drop { $0 != "[Unit]" }.prefix { $0 != "[Service]" }
    #expect(unitSection.contains("\(kind)Action=none"))
  }

  @Test(arguments: [
    ("NFTSet=user:inet:f:u", []),
    ("NFTSet=user:inet:f:u  cgroup:inet:f:c\tgroup:inet:f:g", ["cgroup:inet:f:c"]),
    ("NFTSet=cgroup:inet:f:%N\nNFTSet=\"group:inet:f:g\"", ["cgroup:inet:f:vault-redirector"]),
    ("NFTSet=cgroup:ip:f:a\nNFTSet=\nNFTSet='cgroup:ip:f:b' \\\n user:ip:f:u", ["'cgroup:ip:f:b'"]),
  ])
  func theCopyOfARunningServiceIsInNoSetByItsUserOrGroup(lines: String, kept: [String]) throws {
    let copy = copy("\(Self.start)\n\(lines)", loaded: Self.running)
    #expect(try values(of: "NFTSet", in: copy) == kept)
  }

  @Test(arguments: [
    ("inactive", "dead", true), ("failed", "failed", true), ("activating", "auto-restart", true),
    ("activating", "start-pre", false), ("reloading", "reload", false),
    ("deactivating", "stop-sigterm", false),
  ])
  func withoutAProcessTheCopyNeedsEveryEntry(state: String, detail: String, keepsUser: Bool) throws
  {
    let copy = copy(
      "\(Self.start)\nNFTSet=user:inet:f:u cgroup:inet:f:c",
      loaded: ["ActiveState": [state], "SubState": [detail]])
    let expected = (keepsUser ? ["user:inet:f:u"] : []) + ["cgroup:inet:f:c"]
    #expect(try values(of: "NFTSet", in: copy) == expected)
  }

  @Test func anExitTypeIsLeftOutAndNotReset() throws {
    #expect(try values(of: "ExitType", in: copy("\(Self.start)\nExitType=cgroup")) == [])
  }

  @Test func whatADropInForAllServicesBringsBackIsReset() throws {
    let copy = copy(
      "\(Self.start)\nNFTSet=cgroup:inet:f:%N", loaded: Self.running,
      inherited: "NFTSet=user:inet:f:u\nExitType=cgroup")
    #expect(try values(of: "NFTSet", in: copy).suffix(2) == ["", "cgroup:inet:f:vault-redirector"])
    #expect(try values(of: "ExitType", in: copy).last == "main")
  }

  @Test func onlyTheServicesOwnDropInsAreNotShared() {
    let shared = ["/etc/systemd/system/service.d/a.conf", "/run/vault-.service.d/b.conf"]
    let own = "/etc/systemd/system/vault-redirector.service.d/c.conf"
    let service = SystemdUnit(properties: [
      "Id": [SystemdUnit.service], "DropInPaths": [(shared + [own]).joined(separator: " ")],
    ])
    #expect(service.sharedDropIns == shared)
  }
}
