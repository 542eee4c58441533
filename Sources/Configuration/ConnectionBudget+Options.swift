import Frontend
import Passthrough
import Sys

extension ConnectionBudget {
  /// Descriptors for the standard streams, signals, file watches, files that are reloaded, and
  /// those that the C library opens.
  private static let descriptorsReserved = 16

  /// The threads other than workers: credentials, discovery, the log, the state file, and lookups.
  private static let otherThreads = 5

  /// Calculates how many connections the descriptors and the memory allow, or takes the number of
  /// `--max-connections`.
  ///
  /// - Parameters:
  ///   - workers: the number of threads for clients.
  ///   - listeners: the number of listening sockets.
  ///   - reservedListeners: how many of them are the admin and health listeners.
  ///   - discovery: the maximum number of descriptors that discovery uses.
  ///   - relays: whether there is a passthrough port, which adds one thread per worker.
  /// - Throws: a usage error, or an error if there are too few descriptors for even one connection.
  init(
    _ options: Options, limits: FrontendLimits, workers: Int, listeners: Int,
    reservedListeners: Int, discovery: Int, relays: Bool
  ) throws(CommandError) {
    let relayLoops = relays ? workers : 0
    let loops = workers + relayLoops + reservedListeners
    // Each event loop has a poller and a wakeup, with one descriptor each.
    let needed =
      Self.descriptorsReserved + discovery + listeners + 2 * loops
      + reservedListeners * limits.capacity.reservedConnections
    let allowed = FileDescriptor.countMax
    // Half of the connections may be relays, with two sockets each. So allow three descriptors for
    // every two connections: one HTTP connection and one relay.
    let available = relays ? (allowed - needed - 1) / 3 * 2 : allowed - needed
    guard available > 0 else {
      let minimum = relays ? needed + 4 : needed + 1
      throw CommandError(
        exitCode: .osError,
        message: "RLIMIT_NOFILE: \(allowed) descriptors are too few for \(workers) workers, "
          + "\(listeners) listeners and discovery; raise it to \(minimum) at least "
          + "(LimitNOFILE= in a unit)")
    }
    let requested = options.limits.maxConnections?.value
    if let requested, !(1...available).contains(requested) {
      throw .usage(
        .maxConnections,
        "\(requested) is not a number from 1 to \(available), which RLIMIT_NOFILE allows")
    }
    let bytes = limits.connectionBytesMax(hasClientCertificates: options.tls.clientCa != nil)
    let averageWithRelays = (bytes + PassthroughSettings.connectionBytes) / 2
    self.init(
      descriptors: available, memory: .current(threads: loops + Self.otherThreads),
      bytesEach: relays ? max(bytes, averageWithRelays) : bytes,
      requested: requested)
  }
}
