@testable import Discovery
import FoundationEssentials
import Redirect
import Testing

@Suite("The choice of the active node")
struct SelectionTests {
  /// The table that `Selection.verdict` implements. The first letter is for the published node,
  /// the second for any other. C: may be chosen, K: stays, R: refused, U: unknown yet.
  private static let table = """
                 probesOff notProbed active overdue notActive unreachable down unexpected
    none         RR        KU        CC     KR      RR        KR          RR   KR
    active       CC        KU        CC     KR      RR        KR          RR   KR
    standby      RR        KU        CC     KR      RR        KR          RR   RR
    unhealthy    RR        KU        CC     KR      RR        RR          RR   RR
    inGrace      KR        KU        CC     KR      RR        RR          RR   RR
    deregistered RR        KU        CC     KR      RR        RR          RR   RR
    unknown      KR        KU        CC     KR      RR        KR          RR   KR
    excluded     RR        RR        RR     RR      RR        RR          RR   RR
    """

  private static let claims: [String: Claim] = [
    "none": .none, "active": .active, "standby": .standby(""), "unhealthy": .unhealthy(""),
    "inGrace": .deregistered(isRecent: true), "deregistered": .deregistered(isRecent: false),
    "unknown": .unknown, "excluded": .excluded(Rejection(.maintenance, "")),
  ]

  @Test("All combinations of Consul's registration and the node's own response")
  func verdicts() throws {
    let lines = Self.table.split(separator: "\n").map { $0.split(separator: " ") }
    let columns = lines[0].map { name in
      Selection.Health.allCases.first { "\($0)" == name }
    }
    #expect(Set(columns).count == Selection.Health.allCases.count)
    #expect(lines.dropFirst().count == Self.claims.count)
    for line in lines.dropFirst() {
      let claim = try #require(Self.claims[String(line[0])])
      for (column, cell) in zip(columns, line.dropFirst()) {
        let health = try #require(column)
        for (isPublished, letter) in zip([true, false], cell) {
          let verdict = Selection.verdict(claim, health, isPublished: isPublished)
          #expect(
            "\(verdict)".first?.uppercased() == String(letter),
            "\(line[0]), \(health), published \(isPublished): \(verdict)")
        }
      }
    }
  }

  private func node(_ name: String) throws -> ActiveNode {
    ActiveNode(
      target: try #require(RedirectTarget(scheme: .https, host: name, port: 8200)), name: name)
  }

  private func known(
    _ name: String, _ claim: Claim, _ health: Selection.Health,
    modifyIndex: UInt64 = 0, since: String? = nil
  ) throws -> Node {
    var member = Member(try node(name), claim: claim)
    member.revision = modifyIndex
    var known = Node(member, health: health)
    known.activeSince = try since.map { try Date.ISO8601FormatStyle().parse($0) }
    return known
  }

  private func chosen(_ known: [Node], published: String? = nil) throws -> String {
    let selection = Selection(nodes: known, published: try published.map(node))
    return switch selection.outcome {
    case .publish(let node): node?.name ?? "none"
    case .keep: "keep"
    }
  }

  @Test(
    "Candidates are ranked by active time, published node, tag, newest registration, name")
  func ranks() throws {
    let old = "2026-11-21T22:49:37Z"
    let new = "2026-11-21T22:49:38Z"
    #expect(
      try chosen(
        [known("a", .active, .active, since: old), known("b", .standby(""), .active, since: new)],
        published: "a") == "b")
    #expect(
      try chosen(
        [known("a", .standby(""), .active, since: old), known("b", .active, .active)],
        published: "a") == "a")
    #expect(
      try chosen([known("a", .standby(""), .active), known("b", .active, .active)]) == "b")
    #expect(
      try chosen(
        [
          known("a", .active, .probesOff, modifyIndex: 7),
          known("b", .active, .probesOff, modifyIndex: 8),
        ], published: "a") == "b")
    #expect(try chosen([known("b", .active, .active), known("a", .active, .active)]) == "a")
    // A node that is critical or no longer registered yields.
    for claim in [Claim.unhealthy(""), .deregistered(isRecent: true)] {
      #expect(
        try chosen(
          [known("a", claim, .active), known("b", .standby(""), .active)], published: "a")
          == "b")
    }
  }

  @Test("After the grace period, an active node that is not listed yields to a listed one")
  func unlisted() throws {
    let old = "2026-11-21T22:49:37Z"
    let new = "2026-11-21T22:49:38Z"
    for (isRecent, health, expected) in [
      (true, .active, "a"), (false, .active, "b"), (false, .notActive, "a"),
    ] as [(Bool, Selection.Health, String)] {
      let nodes = try [
        known("a", .deregistered(isRecent: isRecent), .active, since: new),
        known("b", .standby(""), health, since: old),
      ]
      #expect(try chosen(nodes, published: "a") == expected)
    }
  }

  @Test("The published node stays while a candidate is asked for its active time")
  func awaitedActiveTime() throws {
    let old = "2026-11-21T22:49:37Z"
    let new = "2026-11-21T22:49:38Z"
    var third = try known("c", .active, .active)
    third.awaitsLeader = true
    let nodes = try [
      known("a", .active, .active, since: old), known("b", .unhealthy(""), .active, since: new),
      third,
    ]
    #expect(try chosen(nodes, published: "b") == "b")
    #expect(try chosen(nodes) == "keep")
    #expect(try chosen(nodes.dropLast(), published: "b") == "b")
    third.awaitsLeader = false
    #expect(try chosen(nodes.dropLast() + [third], published: "b") == "a")
  }

  @Test("Without a candidate the published node stays or goes, and nothing is decided too early")
  func noCandidate() throws {
    #expect(try chosen([known("a", .active, .unreachable)], published: "a") == "keep")
    #expect(try chosen([known("a", .active, .notActive)], published: "a") == "none")
    #expect(try chosen([known("b", .active, .notActive)], published: "a") == "none")
    #expect(try chosen([]) == "none")
    #expect(try chosen([known("a", .active, .notProbed), known("b", .none, .notActive)]) == "keep")
    #expect(try chosen([known("a", .none, .unreachable)]) == "keep")
    #expect(try chosen([known("a", .none, .unreachable), known("b", .none, .notActive)]) == "none")
  }
}
