import Redirect
@testable import Status
import Sys
import TLS
import Telemetry
import Testing

@Suite("Status report")
struct StatusReportTests {
  private let start = Moment(monotonic: .zero + .seconds(1000), epochSeconds: 1_795_301_377)

  /// A report `seconds` after the start.
  ///
  /// - Parameters:
  ///   - active: the active node; nil if it was lost after a second.
  ///   - unreachableFor: for how long Consul has been unreachable; nil if it responds.
  ///   - confirmed: how long ago the active node was confirmed, with `unreachableFor`.
  private func report(
    after seconds: Int64 = 60, active: String? = "vault-a", grace: Duration = .seconds(15),
    nodes: [NodeReport] = [], expiring: [Expiring] = [], isDraining: Bool = false,
    hasFailedReload: Bool = false, tlsWarnings: [TLSWarning] = [], loops: UInt64 = 0,
    droppedLogLines: UInt64 = 0, shed: UInt64 = 0, unreachableFor: Int64? = nil,
    confirmed: Int64 = 0,
    isVerified: Bool = true, otherClusters: [String] = [], hasFallback: Bool = false,
    rejectedSources: [String] = [], fileProblems: [String] = []
  ) throws -> StatusReport {
    let target = try #require(RedirectTarget(scheme: .https, host: "vault-a", port: 8200))
    let now = moment(seconds)
    let cell = ActiveNodeCell(
      status: DiscoveryStatus(source: .consul), time: TimeSource { [start] in start })
    cell.publish(ActiveNode(target: target, name: active ?? "vault-a"))
    if active == nil { cell.publish(nil) }
    if hasFallback { cell.setFallback(ActiveNode(target: target, name: "vault-a")) }
    var status = DiscoveryStatus(source: .consul, state: .current, isVerified: isVerified)
    status.warnings = otherClusters.isEmpty ? [] : [.otherClusters(otherClusters)]
    status.lastSuccess = moment(seconds - (unreachableFor ?? 0))
    if unreachableFor != nil {
      status.state = .silent
      status.lastKnown = moment(seconds - confirmed)
    }
    status.nodes = nodes
    cell.report(status)
    let settings = RedirectSettings(
      version: "1.2.3", sourceURL: "", consulHostPort: nil, healthGrace: grace,
      healthStale: .seconds(30))
    var process = ProcessHealth(since: start.monotonic)
    process.rejectedSources = rejectedSources
    process.fileProblems = fileProblems
    var traffic = Traffic()
    traffic.loops = loops
    traffic.shed = shed
    traffic.droppedLogLines = droppedLogLines
    process.recordHeartbeat(
      areThreadsAlive: true, hasFailedReload: hasFailedReload, tlsWarnings: tlsWarnings, traffic,
      at: now.monotonic)
    return StatusReport(
      StatusReport.Setup(version: "1.2.3", started: start, connectionsMax: 1000, heldMax: 100),
      Readiness(cell.load(), settings: settings, now: now, isDraining: isDraining), process,
      expiring: expiring)
  }

  private func moment(_ seconds: Int64) -> Moment {
    Moment(
      monotonic: start.monotonic + .seconds(seconds), epochSeconds: start.epochSeconds + seconds)
  }

  private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

  private func heading(of report: StatusReport) throws -> Substring {
    let page = text(report.page(bytesMax: 1 << 17))
    return try #require(page.firstMatch(of: /<h1>(.*?)<\/h1>/)).output.1
  }

  /// A revocation list that was issued at the start, and is valid for so many days.
  private func crl(days: Int64, issuer: String = "CN=ca") -> Expiring {
    .revocationList(
      path: "/crl", issuer: issuer, lastUpdate: start.epochSeconds,
      nextUpdate: start.epochSeconds + days * 86_400)
  }

  @Test("An active node without problems is healthy")
  func fine() throws {
    let report = try report(nodes: [NodeReport(name: "a", address: "vault-a:8200", state: .active)]
    )
    #expect(report.problems.isEmpty)
    #expect(report.severity == .fine)
    #expect(text(report.page(bytesMax: 1 << 17)).contains("Healthy"))
    #expect(text(report.json(bytesMax: 1 << 17)).contains(#""severity":"fine","problems":[]"#))
  }

  /// Two nodes with leaves of their own, and a CA of 100 days that ends five days after the start.
  private var nodesWithCertificates: [NodeReport] {
    func certificate(_ role: NodeCertificate.Role, _ name: String, days: Int64) -> NodeCertificate {
      let end = start.epochSeconds + days * 86_400
      return NodeCertificate(
        role: role, subject: "CN=\(name)", commonName: name, serial: "01",
        notBefore: end - 100 * 86_400, notAfter: end)
    }
    return ["a", "b"].map { name in
      NodeReport(
        name: name, address: "\(name):8200", state: .standby,
        certificates: [
          certificate(.leaf, name, days: 50), certificate(.authority, "<ca>", days: 5),
        ])
    }
  }

  @Test(
    "A certificate that nodes share is one problem",
    arguments: [
      (1, "warning", "expires in 4 days,"), (4, "alarm", "expires in 1 day,"),
      (6, "alarm", "expired"),
    ])
  func nodeCertificate(days: Int64, severity: String, end: String) throws {
    let report = try report(after: days * 86_400, nodes: nodesWithCertificates)
    let expected =
      "The CA certificate CN=<ca> \(end) at 2026-11-26T22:49:37Z: renew it, or this redirector "
      + "will reject a, b"
    #expect(report.problems.map(\.text) == [expected])
    #expect(report.severity.rawValue == severity)
    #expect(report.readiness.isReady)
    #expect(!text(report.page(bytesMax: 1 << 17)).contains("<ca>"))
  }

  @Test("A node's entry has the earlier of its two dates")
  func nodeCertificateDate() throws {
    let unprobed = NodeReport(name: "c", address: "c:8200", state: .standby)
    let report = try report(nodes: nodesWithCertificates + [unprobed])
    let json = text(report.json(bytesMax: 1 << 17))
    #expect(report.problems.isEmpty)
    #expect(json.ranges(of: #""certificate_not_after":"2026-11-26T22:49:37Z""#).count == 2)
    #expect(json.ranges(of: #""certificate_not_after":null"#).count == 1)
    #expect(text(report.page(bytesMax: 1 << 17)).ranges(of: ">2026-11-26</time>").count == 2)
  }

  @Test("A second cluster is a warning that names it")
  func secondCluster() throws {
    let report = try report(otherClusters: ["stray-id"])
    #expect(report.severity == .warning)
    #expect(text(report.page(bytesMax: 1 << 17)).contains("stray-id"))
  }

  @Test("The page and the JSON say whether the target is verified", arguments: [true, false])
  func verified(isVerified: Bool) throws {
    let report = try report(isVerified: isVerified)
    #expect(text(report.page(bytesMax: 1 << 17)).contains("not verified") != isVerified)
    #expect(text(report.json(bytesMax: 1 << 17)).contains(#""verified":\#(isVerified)"#))
  }

  @Test("A lost node is a warning at first, and an alarm when health fails")
  func lost() throws {
    #expect(try report(after: 14, active: nil).severity == .warning)
    #expect(try report(after: 16, active: nil).severity == .alarm)
  }

  @Test("Without a response, the report does not claim that no node is active")
  func unknown() throws {
    let none = try report(active: nil)
    #expect(none.readiness.knowsNone)
    #expect(!none.readiness.text.contains("known"))
    #expect(try heading(of: none).hasPrefix("No "))
    #expect(try !heading(of: none).contains("known"))
    let unknown = try report(active: nil, unreachableFor: 5)
    #expect(!unknown.readiness.knowsNone)
    #expect(unknown.readiness.text.contains("known"))
    #expect(try heading(of: unknown).contains("known"))
  }

  @Test(
    "The report does not claim that no node is active while a rejected node may be",
    arguments: [("active", false), ("untrusted", false), ("unreachable", false), ("sealed", true)])
  func unusable(state: String, knowsNone: Bool) throws {
    let node = NodeReport(
      name: "a", address: "a:8200", state: try #require(NodeState(rawValue: state)),
      reason: "not used")
    #expect(try report(active: nil, nodes: [node]).readiness.knowsNone == knowsNone)
  }

  @Test(
    "An unreachable Consul is a warning, and an alarm when the active node is not confirmed either")
  func unreachableFor() throws {
    let confirmed = try report(after: 999, unreachableFor: 300).problems
    #expect(confirmed.map(\.severity) == [.warning])
    #expect(confirmed.first?.text.contains("Consul") == true)
    #expect(confirmed.first?.text.contains("5 min") == true)
    for unreachableFor: Int64 in [0, 300] {
      let lost = try report(after: 999, unreachableFor: unreachableFor, confirmed: 40).problems
      #expect(lost.map(\.severity) == [.alarm])
      #expect(lost.first?.text.contains("40 s") == true)
    }
  }

  @Test("A certificate or CRL warns at a third of its lifetime, and alarms at a sixth")
  func expiry() throws {
    for (days, severity) in [(7, .fine), (8, .warning), (10, .alarm), (13, .alarm)]
      as [(Int64, StatusReport.Severity)]
    {
      let report = try report(after: days * 86_400 + 1, expiring: [crl(days: 12)])
      #expect(report.severity == severity, "after \(days) of 12 days")
    }
  }

  @Test("A CRL that is not valid yet is an alarm")
  func early() throws {
    let report = try report(after: -1, expiring: [crl(days: 12)])
    #expect(report.severity == .alarm)
    #expect(report.problems.first?.text.contains("2026-11-21T") == true)
    #expect(text(report.page(bytesMax: 1 << 17)).contains("not valid yet"))
  }

  @Test("A CA whose clients are all refused is an alarm, however long its name is")
  func refused() throws {
    let name = String(repeating: "x", count: 9000)
    let report = try report(tlsWarnings: [
      .clientsRejected(path: "/ca", authority: "CN=a", serial: "1F", reason: "no list"),
      .revocationListUnverified(path: "/crl", issuer: name), .noCipherForKeys,
      .weakCiphers(names: ["a"]),
    ])
    #expect(report.problems.map(\.severity) == [.alarm, .alarm, .warning])
    let first = try #require(report.problems.first)
    for part in ["CN=a", "1F", "no list"] { #expect(first.text.contains(part)) }
    #expect(report.problems.allSatisfy { $0.text.utf8.count < 512 })
  }

  @Test(
    "With a fallback, the lack of an active node stays an alarm, and promises no 503",
    arguments: [nil, 40])
  func fallback(unreachableFor: Int64?) throws {
    let status = try report(
      active: nil, unreachableFor: unreachableFor, confirmed: 40, hasFallback: true)
    let problem = try #require(status.problems.first)
    #expect(problem.severity == .alarm && problem.text.contains("go to the last one, vault-a"))
    #expect(!problem.text.contains("503"))
  }

  @Test("A refused source is a warning")
  func refusedSource() throws {
    #expect(try report(rejectedSources: ["a line"]).problems == [.warning("a line")])
  }

  @Test("A failed TLS reload, redirect loops and dropped log lines are warnings")
  func warnings() throws {
    #expect(try report(hasFailedReload: true).problems.map(\.severity) == [.warning])
    #expect(try report(fileProblems: ["a", "b"]).problems == [.warning("a"), .warning("b")])
    #expect(try report(loops: 1).problems.map(\.severity) == [.warning])
    #expect(try report(droppedLogLines: 1).problems.map(\.severity) == [.warning])
  }

  @Test("Overload is a warning, and a few abandoned handshakes are not")
  func overload() throws {
    #expect(try report(shed: 61).problems.map(\.severity) == [.warning])
    #expect(try report(shed: 60).problems.isEmpty)
  }

  @Test(
    "The node that gets the clients is listed first, and no other counts as active",
    arguments: [
      ("vault-b:8200", "active", nil), ("vault-b:8200", "active", "excluded"),
      ("vault-b:8200", "standby", nil), ("vault-a:8200", "active", nil),
    ] as [(String, String, String?)])
  func several(address: String, state: String, reason: String?) throws {
    let a = NodeReport(name: "vault-a", address: "vault-a:8200", state: .active)
    let b = NodeReport(
      name: "vault-b", address: address, state: try #require(NodeState(rawValue: state)),
      reason: reason)
    let report = try report(nodes: [b, a])
    #expect(report.nodes.items == [a, b])
    #expect(report.isActive(a))
    #expect(!report.isActive(b))
  }

  @Test("Alarms are listed before warnings")
  func order() throws {
    let sealed = NodeReport(name: "vault-b", address: "b:8200", state: .sealed)
    let report = try report(after: 86_400, nodes: [sealed], expiring: [crl(days: 1)])
    #expect(report.problems.map(\.severity) == [.alarm, .warning])
    let warning = try #require(report.problems.last)
    #expect(warning.text.contains("vault-b"))
    #expect(warning.text.contains("sealed"))
  }

  @Test("A drain is a warning")
  func draining() throws {
    #expect(try report(isDraining: true).severity == .warning)
  }

  @Test("A thread that hangs is an alarm")
  func hangs() throws {
    var process = ProcessHealth(since: start.monotonic)
    #expect(process.isAlive(at: start.monotonic + .seconds(9)))
    #expect(!process.isAlive(at: start.monotonic + .seconds(10)))
    process.recordHeartbeat(
      areThreadsAlive: false, hasFailedReload: false, tlsWarnings: [], Traffic(),
      at: start.monotonic)
    #expect(!process.isAlive(at: start.monotonic))
  }

  @Test("No text from outside becomes markup")
  func escapes() throws {
    let hostile = #"</style><script>alert("1")</script><b title='&"#
    let page = text(
      try report(
        active: hostile, nodes: [NodeReport(name: hostile, address: hostile, state: .unknown)],
        expiring: [crl(days: 1, issuer: hostile)]
      ).page(bytesMax: 1 << 17))
    #expect(!page.contains("<script"))
    #expect(!page.contains("<b title"))
    #expect(page.occurrences(of: "</style>") == 1)
    #expect(page.contains("&lt;b title=&#39;&amp;"))
    let control: HTML = "\("a\u{0}\u{85}b")"
    #expect(control.text == "a\u{fffd}\u{fffd}b")
  }

  @Test("Long lists are truncated until the response fits, and say so; the active node stays")
  func sizes() throws {
    let name = String(repeating: "\"", count: 256)
    var nodes = (0..<1000).map { NodeReport(name: name, address: "\($0)", state: .standby) }
    nodes.append(NodeReport(name: "last", address: "vault-a:8200", state: .active))
    let lists = (0..<300).map { crl(days: 1, issuer: "\($0)" + name) }
    let report = try report(active: "last", nodes: nodes, expiring: lists)
    for bytes in [report.page(bytesMax: 40_000), report.json(bytesMax: 40_000)] {
      #expect(bytes.count <= 40_000)
      #expect(text(bytes).contains("vault-a:8200"))
      #expect(text(bytes).contains("last"))
    }
    #expect(text(report.page(bytesMax: 40_000)).contains(" more."))
    #expect(!text(report.json(bytesMax: 40_000)).contains(#""nodes_left_out":0"#))
  }

  @Test(
    "Durations are written for people",
    arguments: [
      (0, "0 s"), (1400, "1.4 s"), (12_900, "12 s"), (61_000, "1 min"), (3_600_000, "1 h"),
      (12_000_000, "3 h 20 min"), (90_000_000, "1 day"), (200_000_000, "2 days"), (-5, "0 s"),
    ])
  func words(milliseconds: Int64, words: String) {
    #expect(Duration.milliseconds(milliseconds).humanReadable == words)
  }
}

extension String {
  /// How often `part` is in the text.
  fileprivate func occurrences(of part: String) -> Int { ranges(of: part).count }
}
