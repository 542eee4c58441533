import Configuration
import Glibc
import Redirect
import Status
import Sys
import TLS
import Telemetry
import TestSupport
import Testing

@testable import Daemon

/// The alarm for the CAs that verify the nodes and Consul.
struct ServerAuthorityExpiryTests {
  private struct NotServing: Error {}

  /// One root, as issued for 2020 to 2030, and again for 2029-12-31 to 2040.
  private static let roots = Result {
    let issuer = try Authority("Issuer")
    let extensions = "basicConstraints=critical,CA:TRUE"
    let old = try issuer.issue(
      "Root", organization: nil, extensions: extensions, from: "20200101000000Z",
      until: "20300101000000Z")
    let reissue = try issuer.issue(
      "Root", organization: nil, extensions: extensions, from: "20291231000000Z",
      until: "20400101000000Z", existingKey: old.key)
    return (old: old.certificate, reissue: reissue.certificate)
  }
  private static let oldEnd: Int64 = 1_893_456_000
  private static let reissueEnd: Int64 = 2_208_988_800
  private static let day: Int64 = 86_400
  private static let node = "--vault-addr https://a"

  private let old: String
  private let reissue: String

  init() throws {
    old = try Self.roots.get().old
    reissue = try Self.roots.get().reissue
  }

  /// Of a daemon without a TLS listener. `CA` stands for the old root's file.
  private func reloader(_ line: String, _ variables: [String: String] = [:]) throws -> TLSReloader?
  {
    let arguments = line.split(separator: " ").map { $0 == "CA" ? old : String($0) }
    let environment = variables.mapValues { $0 == "CA" ? old : $0 }
    let command = try Command(arguments: arguments, environment: environment)
    guard case .serve(let configuration) = command else { throw NotServing() }
    let style = LogWriter.styleOfStandardError(journalStream: nil)
    let writer = try LogWriter(descriptor: STDERR_FILENO, style: style, format: .logfmt)
    return try TLSReloader(
      configuration, log: .silent, logWriter: writer, metrics: MetricsRegistry())
  }

  private func status(_ line: String, _ variables: [String: String] = [:]) throws -> TLSStatus {
    try reloader(line, variables)?.status.load() ?? TLSStatus()
  }

  /// Of a daemon that has an active node.
  private func report(_ status: TLSStatus, at now: Int64) throws -> StatusReport {
    let moment = Moment(monotonic: .zero + .seconds(1000), epochSeconds: now)
    let cell = ActiveNodeCell(
      status: DiscoveryStatus(source: .consul, state: .current), time: TimeSource { moment })
    let target = try #require(RedirectTarget(scheme: .https, host: "a", port: 8200))
    cell.publish(ActiveNode(target: target, name: "a"))
    return StatusReport(
      .init(version: "1", started: moment, connectionsMax: 8, heldMax: 4),
      Readiness(cell.load(), settings: redirectSettings, now: moment, isDraining: false),
      ProcessHealth(since: moment.monotonic), expiring: status.expiring)
  }

  private func json(_ status: TLSStatus, at now: Int64) throws -> String {
    String(decoding: try report(status, at: now).json(bytesMax: 1 << 17), as: UTF8.self)
  }

  private func logged(_ status: TLSStatus, at times: Int64...) -> [String] {
    let capture = LogCapture()
    var warnings = ExpiryWarnings()
    for now in times { warnings.warn(of: status.expiring, at: now, in: capture.log) }
    return capture.lines
  }

  @Test(arguments: [
    ("\(node) --vault-cacert CA", [:], ["--vault-cacert"]),
    ("--vault-addr http://a,https://b --vault-cacert CA", [:], ["--vault-cacert"]),
    ("--vault-seed https://a", ["BAO_CAPATH": "CA"], ["BAO_CAPATH"]),
    ("-S --verify-target a:1", ["VAULT_CACERT": "CA"], ["VAULT_CACERT"]),
    ("https://a:1", ["CONSUL_CACERT": "CA"], ["CONSUL_CACERT"]),
    ("a:1", ["CONSUL_CAPATH": "CA", "CONSUL_HTTP_SSL": "true"], ["CONSUL_CAPATH"]),
    (
      "-S --verify-target --vault-cacert CA https://a:1", ["CONSUL_CACERT": "CA"],
      ["--vault-cacert", "CONSUL_CACERT"]
    ),
    (node, [:], []),
    (node, ["VAULT_CACERT": "CA", "VAULT_SKIP_VERIFY": "true"], []),
    ("-S --vault-cacert CA a:1", [:], []),
    ("--vault-addr http://a", ["VAULT_CACERT": "CA"], []),
    ("--vault-seed http://a --vault-cacert CA", [:], []),
    ("a:1", ["CONSUL_CACERT": "CA"], []),
    ("https://a:1", ["CONSUL_CACERT": "CA", "CONSUL_HTTP_SSL_VERIFY": "false"], []),
    (node, ["CONSUL_CACERT": "CA"], []),
  ])
  func onlyCAsThatVerifySomethingAreWatched(
    line: String, variables: [String: String], options: [String]
  ) throws {
    let watched = try status(line, variables).expiring.compactMap { one in
      if case .serverAuthority(let option, _, _) = one { option } else { nil }
    }
    #expect(watched.sorted() == options)
  }

  @Test func theLogWarnsOnceAtEachStage() throws {
    let status = try status("\(Self.node) --vault-cacert CA")
    let end = Self.oldEnd
    #expect(logged(status, at: end - 181 * Self.day) == [])
    let lines = logged(
      status, at: end - 180 * Self.day, end - 61 * Self.day, end - 60 * Self.day, end, end + 1)
    let events = lines.map { $0.split(separator: " ")[1] }
    #expect(events == ["certificate_expiring", "certificate_expiring", "certificate_expired"])
    for part in ["role=server_ca", "option=--vault-cacert", "file=\(old)", "subject=CN=Root"] {
      #expect(lines.allSatisfy { $0.contains(part) }, "\(lines)")
    }
  }

  @Test(arguments: [(181, "fine"), (180, "warning"), (60, "alarm"), (-1, "alarm")])
  func theStatusHasAProblemAndStaysReady(daysLeft: Int64, severity: String) throws {
    let status = try status("\(Self.node) --vault-cacert CA")
    let now = Self.oldEnd - daysLeft * Self.day
    let json = try json(status, at: now)
    #expect(json.contains(#""severity":"\#(severity)","problems""#), "\(json)")
    #expect(json.contains("CA in --vault-cacert (\(old)), CN=Root, ") == (severity != "fine"))
    #expect(json.contains(#""certificates":[{"role":"server_ca","subject":"CN=Root""#))
    #expect(json.contains(#""live":true,"ready":true"#))
    let page = String(decoding: try report(status, at: now).page(bytesMax: 1 << 17), as: UTF8.self)
    #expect(page.contains("<small>server CA in --vault-cacert, valid until"))
  }

  /// The reissue is not valid yet at first, and the old root has expired at last.
  @Test(arguments: [true, false], [30, 0, -30] as [Int64])
  func anOldRootBesideItsReissueIsSilent(isOldFirst: Bool, daysLeft: Int64) throws {
    let both = try isOldFirst ? Scratch.join(old, reissue) : Scratch.join(reissue, old)
    let status = try status("\(Self.node) --vault-cacert \(both)")
    let now = Self.oldEnd - daysLeft * Self.day
    #expect(status.expiring.map(\.end) == [Self.reissueEnd])
    #expect(logged(status, at: now) == [])
    #expect(try json(status, at: now).contains(#""severity":"fine","problems":[]"#))
  }

  @Test func consulsCADoesNotCoverForTheNodes() throws {
    let status = try status(
      "-S --verify-target --vault-cacert CA https://a:1", ["CONSUL_CACERT": reissue])
    let lines = logged(status, at: Self.oldEnd + 1)
    #expect(lines.count == 1 && lines[0].contains("option=--vault-cacert"), "\(lines)")
  }

  @Test(arguments: [true, false]) func eachCAHasOneSample(isShared: Bool) throws {
    let status = try status(
      "-S --verify-target --vault-cacert CA https://a:1",
      ["CONSUL_CACERT": isShared ? old : reissue])
    let family = try #require(status.families.first { $0.name.contains("not_after") })
    let ends = isShared ? [Self.oldEnd] : [Self.oldEnd, Self.reissueEnd]
    #expect(family.samples.map { Int64($0.value) } == ends)
    #expect(family.samples.allSatisfy { $0.labels.contains { $0 == ("role", "server_ca") } })
  }

  @Test func pemTextIsNamedByItsVariableAlone() throws {
    let status = try status(Self.node, ["VAULT_CACERT_BYTES": Scratch.read(old)])
    let line = try #require(logged(status, at: Self.oldEnd).first)
    #expect(line.contains("option=VAULT_CACERT_BYTES") && !line.contains("file="), "\(line)")
    #expect(try json(status, at: Self.oldEnd).contains("CA in VAULT_CACERT_BYTES, CN=Root, "))
  }

  @Test func aReplacedFileIsReadAndAnUnusableOneKeepsTheDates() throws {
    let path = try Scratch.write(Scratch.read(old), "ca.pem")
    let reloader = try #require(try reloader("\(Self.node) --vault-cacert \(path)"))
    try reloader.start()
    for (text, end) in [("", Self.oldEnd), (try Scratch.read(reissue), Self.reissueEnd)] {
      try Scratch.write(text, to: path)
      try reloader.reloadAndWait()
      #expect(reloader.status.load().expiring.map(\.end) == [end])
      #expect(!reloader.status.load().hasFailedReload)
    }
  }
}
