import Frontend
import Sys

extension ConnectionBudget {
  /// Descriptors for the standard streams, signals, file watches, files that are reloaded, and
  /// those that the C library opens.
  private static let descriptorsReserved = 16

  /// The threads other than workers: credentials, discovery, the log, and one that looks up names.
  private static let otherThreads = 4

  /// Calculates how many connections the descriptors and the memory allow, or takes the number of
  /// `--max-connections`.
  ///
  /// - Parameters:
  ///   - workers: the number of threads for clients.
  ///   - listeners: the number of listening sockets.
  ///   - reservedListeners: how many of them are the admin and health listeners.
  ///   - discovery: the maximum number of descriptors that discovery uses.
  /// - Throws: a usage error, or an error if there are too few descriptors for even one connection.
  init(
    _ options: Options, limits: FrontendLimits, workers: Int, listeners: Int,
    reservedListeners: Int, discovery: Int
  ) throws(StartupError) {
    let loops = workers + reservedListeners
    // Each event loop has a poller and a wakeup, with one descriptor each.
    let needed =
      Self.descriptorsReserved + discovery + listeners + 2 * loops
      + reservedListeners * limits.capacity.reservedConnections
    let allowed = FileDescriptor.countMax
    guard allowed > needed else {
      throw StartupError(
        exitCode: .osError,
        message: "RLIMIT_NOFILE: \(allowed) descriptors are too few for \(workers) workers, "
          + "\(listeners) listeners and discovery; raise it to \(needed + 1) at least "
          + "(LimitNOFILE= in a unit)")
    }
    let requested = options.limits.maxConnections?.value
    if let requested, !(1...allowed - needed).contains(requested) {
      throw .usage(
        "--max-connections",
        "\(requested) is not a number from 1 to \(allowed - needed), which RLIMIT_NOFILE allows")
    }
    self.init(
      descriptors: allowed - needed, memory: .current(threads: loops + Self.otherThreads),
      bytesEach: limits.connectionBytesMax(hasClientCertificates: options.tls.clientCa != nil),
      requested: requested)
  }
}
