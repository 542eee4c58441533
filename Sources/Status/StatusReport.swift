package import Redirect
package import Sys
package import TLS
import Telemetry

/// A snapshot of the process for operators. `json` and `page` render the same facts and the same
/// `problems`.
package struct StatusReport: Sendable {
  /// What does not change while the process runs.
  package struct Setup: Sendable {
    package var version: String
    package var host = hostName()
    package var started: Moment
    package var connectionsMax: Int
    package var heldMax: Int

    package init(version: String, started: Moment, connectionsMax: Int, heldMax: Int) {
      self.version = version
      self.started = started
      self.connectionsMax = connectionsMax
      self.heldMax = heldMax
    }
  }

  /// A list that may be truncated, because the response size is limited.
  struct Excerpt<Item: Sendable>: Sendable {
    let items: [Item]
    let leftOut: Int

    init(_ all: [Item], max: Int) {
      items = Array(all.prefix(max))
      leftOut = all.count - items.count
    }
  }

  let setup: Setup
  let readiness: Readiness
  let process: ProcessHealth
  let unsafeRedirects: [UnsafeRedirectTally]
  /// The certificates and CRLs, without duplicates and sorted by expiry.
  private let expiring: [Expiring]
  /// Hosts that more than one node uses.
  private let sharedHosts: Set<String>
  private var itemsMax = 256

  /// - Parameter expiring: the loaded certificates and revocation lists; empty without TLS.
  package init(
    _ setup: Setup, _ readiness: Readiness, _ process: ProcessHealth, expiring: [Expiring],
    unsafeRedirects: [UnsafeRedirectTally] = []
  ) {
    self.unsafeRedirects = unsafeRedirects
    self.setup = setup
    self.readiness = readiness
    self.process = process
    self.expiring = Set(expiring).sorted {
      ($0.end, $0.name, $0.option) < ($1.end, $1.name, $1.option)
    }
    let hosts = readiness.snapshot.status.nodes.compactMap { Self.parts(ofURL: $0.name)?.host }
    let occurrences = Dictionary(grouping: hosts, by: \.self)
    sharedHosts = Set(occurrences.filter { $0.value.count > 1 }.keys)
  }

  var now: Moment { readiness.now }
  var snapshot: ActiveNodeSnapshot { readiness.snapshot }
  var uptime: Duration { now.monotonic - setup.started.monotonic }
  var isAlive: Bool { process.isAlive(at: now.monotonic) }

  /// How long ago Consul or a Vault node last responded; nil if none has.
  var responseAge: Duration? {
    snapshot.status.lastSuccess.map { now.monotonic - $0.monotonic }
  }

  /// All nodes as discovery last saw them, the active one first.
  var nodes: Excerpt<NodeReport> {
    let nodes = snapshot.status.nodes
    return excerpt(nodes.filter(isActive) + nodes.filter { !isActive($0) })
  }

  func excerpt<Item>(_ items: [Item]) -> Excerpt<Item> { Excerpt(items, max: itemsMax) }

  /// Whether clients are sent to this node. Comparing addresses is not enough: with
  /// `--target-template`, several nodes can share an address.
  func isActive(_ node: NodeReport) -> Bool {
    node.address == snapshot.node?.target.authority && node.name == snapshot.node?.name
      && node.reason == nil
  }

  /// A node's display name. Without Consul the name is a URL, which is shortened to its host, or to
  /// host and port if several nodes share the host.
  func label(_ name: String) -> String {
    guard let (host, authority) = Self.parts(ofURL: name) else { return name }
    return sharedHosts.contains(host) ? authority : host
  }

  /// The host, and the host with its port; nil if the name is not a URL.
  private static func parts(ofURL name: String) -> (host: String, authority: String)? {
    guard let start = name.firstRange(of: "://")?.upperBound else { return nil }
    let authority = name[start...]
    return (String(HostAndPort(authority).host), String(authority))
  }

  func certificates(_ roles: Expiring.Role...) -> Excerpt<Expiring> {
    excerpt(
      expiring.filter { one in
        if let role = one.certificate?.role { roles.contains(role) } else { false }
      })
  }

  var revocationLists: Excerpt<Expiring> {
    excerpt(expiring.filter { if case .revocationList = $0 { true } else { false } })
  }

  var allExpiring: Excerpt<Expiring> { excerpt(expiring) }

  /// Writes the report with lists that are as long as `bytesMax` allows.
  func fitting(_ bytesMax: Int, _ write: (StatusReport) -> [UInt8]) -> [UInt8] {
    var report = self
    var bytes = write(report)
    while bytes.count > bytesMax, report.itemsMax > 1 {
      report.itemsMax /= 2
      bytes = write(report)
    }
    return bytes
  }
}

extension Expiring {
  /// The subject of a certificate, or the issuer of a revocation list, in RFC 2253 form.
  var name: String {
    let name =
      switch self {
      case .certificate(_, _, let facts), .serverAuthority(_, _, let facts): facts.subject
      case .revocationList(_, let issuer, _, _): issuer
      }
    // Names are unbounded, and the response size is limited.
    return name.clipped(to: 256)
  }

  /// Whole days until it expires; negative after that.
  func daysLeft(at now: Moment) -> Int64 {
    let days = Double(end - now.epochSeconds) / 86_400
    return Int64(days.rounded(.down))
  }

  /// The flag or variable that names a server CA; empty for any other entry.
  var option: String {
    if case .serverAuthority(let option, _, _) = self { option } else { "" }
  }

  /// Whether the validity starts in the future. Always false for a CA of Consul or the nodes,
  /// because an operator may add the next CA ahead of time.
  func isNotYetValid(at now: Moment) -> Bool {
    if case .serverAuthority = self { return false }
    return start > now.epochSeconds
  }

  func severity(at now: Moment) -> StatusReport.Severity {
    if isNotYetValid(at: now) { return .alarm }
    return switch stage(at: now.epochSeconds) {
    case .farOff: .fine
    case .lastThird: .warning
    case .lastSixth, .ended: .alarm
    }
  }
}
