import Sys
import Synchronization

/// A client's priority in the `HandshakeQueue`.
enum ClientClass {
  /// A client with a low connection rate that has recently fetched the health path. It has
  /// priority, because failed checks would make the load balancer send all clients to the other
  /// redirectors.
  case healthChecker
  case light, heavy
}

/// Classifies clients as light or heavy by their connection rate, with a leaky bucket for each
/// (GCRA). All workers share the buckets, because one worker sees only some of a client's
/// connections.
///
/// Clients are hashed into a fixed table, so that memory does not depend on their number. `Hasher`
/// is seeded for each process, so an attacker cannot choose to share another client's bucket.
///
/// Known limit: any client can get a health checker's priority by fetching the health path, and so
/// delay real health checks. A load balancer should check `--health-listen`, which has its own
/// thread.
final class ClientRate: Sendable {
  /// A light client opens at most two connections a second, after a burst of four.
  private static let interval: Duration = .milliseconds(500)
  private static let burst: Duration = .seconds(2)
  /// However many connections a client has opened, it is light again after this long without one.
  private static let debtMax: Duration = .seconds(4)
  /// How long a client counts as a health checker after a check. This is twice the longest check
  /// interval that an AWS load balancer allows.
  private static let healthCheckMemory: Duration = .seconds(600)

  private struct Bucket {
    /// When the bucket will have leaked empty.
    var emptyAt = MonotonicTime.zero
    var isHealthCheckerUntil = MonotonicTime.zero
  }

  private let buckets: Mutex<[Bucket]>

  /// - Parameter buckets: the size of the table. With the default and 300 heavy clients, 1 % of
  ///   light clients share a bucket with a heavy client.
  init(buckets: Int = 1 << 15) {
    self.buckets = Mutex(Array(repeating: Bucket(), count: buckets))
  }

  /// Counts a new connection of this client.
  func classify(_ client: SocketAddress, now: MonotonicTime) -> ClientClass {
    withBucket(of: client) { bucket in
      bucket.emptyAt = min(max(bucket.emptyAt, now) + Self.interval, now + Self.debtMax)
      if bucket.emptyAt - now > Self.burst { return .heavy }
      return now < bucket.isHealthCheckerUntil ? .healthChecker : .light
    }
  }

  func noteHealthCheck(by client: SocketAddress, now: MonotonicTime) {
    withBucket(of: client) { $0.isHealthCheckerUntil = now + Self.healthCheckMemory }
  }

  private func withBucket<Result: Sendable>(
    of client: SocketAddress, _ body: (inout Bucket) -> Result
  ) -> Result {
    let hash = ClientKey(client).hashValue.magnitude
    return buckets.withLock { body(&$0[Int(hash % UInt($0.count))]) }
  }
}
