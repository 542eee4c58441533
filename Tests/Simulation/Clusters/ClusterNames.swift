@testable import Discovery
import Sys

/// The name servers, as the redirector's resolver sees them. Each node has its own name, or all
/// nodes share one.
struct ClusterNames {
  enum State: Equatable {
    case healthy, failing
    /// No response comes until the resolver gives up.
    case hung
    /// Each response has at most this many of the addresses, and not the same ones as the last.
    case few(Int)
    /// Each response has the same single address.
    case only(Int)
  }

  /// The name that all nodes share.
  static let shared = "vault"

  var state = State.healthy
  /// The indices of the nodes to which the load balancer's name leads, in place of the balancer.
  var seedRecords: [Int]?
  private var rotation = 0

  mutating func apply(_ event: ClusterEvent) {
    switch event.kind {
    case .failNames: state = event.b & 1 == 0 ? .failing : .hung
    case .fewNames:
      let number = Int(event.b) % 6
      state = number < 3 ? .few(number + 1) : .only(Int(event.a))
    case .findNames: state = .healthy
    default: break
    }
  }

  /// Returns a response, and how long it takes.
  mutating func resolve(
    _ query: DNSQuery, _ nodes: [ClusterNode]
  ) -> (response: DNSResult, milliseconds: Int64) {
    let failure = query.failure("no response")
    switch state {
    case .failing: return (failure, 2)
    case .hung: return (failure, 10_000)
    case .healthy, .few, .only: break
    }
    var found = nodes.filter { $0.name == query.host || query.host == Self.shared }
    if case .few(let count) = state, found.count > count {
      rotation += 1
      found = (0..<count).map { found[($0 + rotation) % found.count] }
    }
    if case .only(let number) = state, !found.isEmpty { found = [found[number % found.count]] }
    if query.host == ClusterBalancer.name, let seedRecords {
      found = seedRecords.map { nodes[$0] }
    } else if query.host == ClusterBalancer.name,
      let address = SocketAddress(numeric: ClusterBalancer.address, port: 0)
    {
      return (.success([ResolvedAddress(address: address, name: nil)]), 2)
    }
    let list = found.compactMap { node in
      SocketAddress(numeric: node.address, port: 0).map {
        ResolvedAddress(address: $0, name: node.name)
      }
    }
    return (list.isEmpty ? failure : .success(list), 2)
  }
}
