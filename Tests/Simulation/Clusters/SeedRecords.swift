@testable import Discovery

/// Records which hosts were named as leader to the redirector.
struct SeedRecords {
  private var everNamed: Set<String> = []
  private var namedByStandby: Set<String> = []
  /// The hosts that it must remember, and when each was first and last named.
  private var leaders: [String: (first: Int64, last: Int64)] = [:]

  /// Takes a response to `/v1/sys/leader`.
  mutating func received(_ result: OutboundResult, now: Int64) {
    guard case .success(let response) = result, response.status == 200,
      let url = result.string("leader_address")
    else { return }
    let host = String(url.dropFirst("https://".count).prefix { $0 != ":" })
    everNamed.insert(host)
    if !response.body.starts(with: #"{"ha_enabled":true,"is_self":true"#.utf8) {
      namedByStandby.insert(host)
    }
    leaders[host] = (leaders[host]?.first ?? now, now)
  }

  func wasNamed(_ host: String) -> Bool { everNamed.contains(host) }

  func wasNamedByStandby(_ host: String) -> Bool { namedByStandby.contains(host) }

  func namedSince(_ host: String) -> Int64 { leaders[host]?.first ?? .max }

  func isRemembered(_ host: String, now: Int64) -> Bool {
    guard let lastNamed = leaders[host]?.last else { return false }
    return now - lastNamed < 600_000
  }
}
