@testable import Discovery

/// Records which hosts were named as leader to the redirector.
struct SeedRecords {
  private var everNamed: Set<String> = []
  /// The hosts that it must remember, and when each was first and last named.
  private var leaders: [String: (first: Int64, last: Int64)] = [:]
  /// The leader that each host has last named.
  private var votes: [String: String] = [:]

  /// Takes a response to `/v1/sys/leader`.
  mutating func received(_ result: OutboundResult, from voter: String, now: Int64) {
    votes[voter] = nil
    guard case .success(let response) = result, response.status == 200,
      let url = result.string("leader_address")
    else { return }
    let host = String(url.dropFirst("https://".count).prefix { $0 != ":" })
    everNamed.insert(host)
    leaders[host] = (leaders[host]?.first ?? now, now)
    votes[voter] = host
  }

  /// Of several active nodes, one with fewer votes may be a clone. The redirector need not remember
  /// it or its followers, unless it is a seed.
  mutating func forgetOutvoted(among active: [String], seedHosts: Set<String>) {
    guard active.count > 1 else { return }
    func followers(of host: String) -> [String] { votes.filter { $0.value == host }.map(\.key) }
    func tally(_ host: String) -> (seeds: Int, all: Int) {
      let voters = followers(of: host)
      return (voters.count(where: seedHosts.contains), voters.count)
    }
    for host in active where !seedHosts.contains(host) {
      guard active.contains(where: { tally($0) > tally(host) }) else { continue }
      leaders[host] = nil
      for follower in followers(of: host) { leaders[follower] = nil }
    }
  }

  func wasNamed(_ host: String) -> Bool { everNamed.contains(host) }

  func namedSince(_ host: String) -> Int64 { leaders[host]?.first ?? .max }

  func isRemembered(_ host: String, now: Int64) -> Bool {
    guard let lastNamed = leaders[host]?.last else { return false }
    return now - lastNamed < 600_000
  }
}
