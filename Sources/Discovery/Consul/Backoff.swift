/// The waits between failed queries to Consul. The first retry is immediate, since most failures
/// only mean that a kept-alive connection has closed. The second retry waits for a random time of
/// up to 250 ms. This limit doubles with each failure, up to 15 s. The retries never end.
struct Backoff {
  private static let base = Duration.milliseconds(250)
  static let limit = Duration.seconds(15)
  /// The longest wait if the Consul agent refuses connections. Such an agent is probably
  /// restarting, and a retry costs it nothing.
  static let refusedLimit = Duration.seconds(2)

  private var failures = 0

  /// Counts a failure, and returns the wait before the next attempt.
  ///
  /// - Parameter random: a number in 0..<1.
  mutating func fail(random: Double, limit: Duration = Self.limit) -> Duration {
    failures += 1
    guard failures > 1 else { return .zero }
    return min(limit, Self.base * (1 << min(failures - 2, 16))) * random
  }

  mutating func succeed() {
    failures = 0
  }
}
