import ArgumentParser
import Frontend
import Sys

/// What applies without the options below.
private let defaults = FrontendLimits()

extension Duration {
  fileprivate init(_ timeout: Timeout) { self = .nanoseconds(timeout.nanoseconds) }
}

/// The options for the limits and deadlines of client connections.
struct LimitOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      "Maximum connections at once; a new one replaces one that is idle or slow. "
        + "(default: as many as RLIMIT_NOFILE "
        + "allows, and as fit into memory)", valueName: "number"))
  var maxConnections: Int?

  @Option(
    help: "Maximum connections that wait in the kernel. (default: the kernel's own limit)",
    in: 1...Int(Int32.max))
  var backlog: Int?

  @Option(
    help: "Maximum connections at once from one IPv4 address or IPv6 /64; 0: no limit.",
    in: 0...10_000_000)
  var maxConnectionsPerIp = defaults.capacity.connectionsPerClient

  @Option(help: "Requests after which a connection is closed; 0: no limit.", in: 0...Int.max)
  var maxRequestsPerConnection = defaults.capacity.requestsPerConnection

  @Option(help: "Maximum length of a request line, in bytes.", in: 64...65_536, valueName: "bytes")
  var maxRequestLine = defaults.message.requestLineBytesMax

  @Option(
    help: "Maximum length of a request's head (the request line and all header fields), in bytes.",
    in: 128...262_144, valueName: "bytes")
  var maxHead = defaults.message.headBytesMax

  @Option(help: "Maximum number of header fields in a request.", in: 1...10_000)
  var maxFields = defaults.message.fieldsMax

  @Option(
    help: "Maximum length of a request's body, in bytes; a longer one closes the connection.",
    in: 0...UInt64.max, valueName: "bytes")
  var maxBody = defaults.bodyBytesMax

  @Option(help: "Seconds for a request's body to arrive.")
  var bodyTimeout = Duration(defaults.timeouts.body)

  @Option(help: "Seconds for a request's head to arrive whole.")
  var headTimeout = Duration(defaults.timeouts.head)

  @Option(help: "Seconds for a TLS handshake; it may wait six times as long for its turn.")
  var handshakeTimeout = Duration(defaults.timeouts.handshake)

  @Option(
    help: "Seconds that TLS handshakes may wait; above that, the newest are begun first.",
    from: 0.001)
  var handshakeDelayTarget = defaults.timeouts.handshakeDelayTarget

  @Option(
    help: "Maximum TLS handshakes at once from one IPv4 address or IPv6 /64; 0: no limit.",
    in: 0...10_000_000)
  var maxHandshakesPerIp = defaults.capacity.handshakesPerClient

  @Option(help: "Seconds for a PROXY protocol header to arrive.")
  var proxyHeaderTimeout = Duration(defaults.timeouts.proxyHeader)

  @Option(
    help:
      "Seconds that a connection may be idle: more than an AWS ELB's 60, less than an NLB's 350.")
  var keepAliveTimeout = Duration(defaults.timeouts.keepAlive)

  @Option(help: "Seconds for a client to take its answer.")
  var writeTimeout = Duration(defaults.timeouts.write)

  @Option(help: "Seconds for a client to close the connection after its last answer.")
  var lingerTimeout = Duration(defaults.timeouts.linger)

  @Option(
    help:
      "Maximum seconds over which idle connections are closed when the process is stopped; at most "
      + "half of --shutdown-timeout.",
    orZero: true)
  var closeSpread = Duration(defaults.timeouts.closeSpread)

  @Option(
    help: """
      Seconds for load balancers to find another server when the process is stopped: health checks \
      fail, and it still serves everybody.
      """, orZero: true)
  var drainDelay = Duration.zero

  @Option(help: "Seconds for open requests to finish when the process is stopped.")
  var shutdownTimeout = Duration(defaults.timeouts.shutdown)
}

extension FrontendLimits {
  /// Reads all limits except the number of connections, which `ConnectionBudget` calculates from
  /// them.
  init(_ options: Options) {
    self.init()
    let given = options.limits
    message.requestLineBytesMax = given.maxRequestLine
    message.headBytesMax = given.maxHead
    message.fieldsMax = given.maxFields
    bodyBytesMax = given.maxBody
    capacity.connectionsPerClient = given.maxConnectionsPerIp
    capacity.requestsPerConnection = given.maxRequestsPerConnection
    timeouts.body = Timeout(given.bodyTimeout)
    timeouts.head = Timeout(given.headTimeout)
    timeouts.handshake = Timeout(given.handshakeTimeout)
    timeouts.handshakeDelayTarget = given.handshakeDelayTarget
    capacity.handshakesPerClient = given.maxHandshakesPerIp
    timeouts.proxyHeader = Timeout(given.proxyHeaderTimeout)
    timeouts.keepAlive = Timeout(given.keepAliveTimeout)
    timeouts.write = Timeout(given.writeTimeout)
    timeouts.linger = Timeout(given.lingerTimeout)
    timeouts.shutdown = Timeout(given.shutdownTimeout)
    timeouts.closeSpread = min(Timeout(given.closeSpread), Timeout(given.shutdownTimeout / 2))
    timeouts.hold = Timeout(options.discovery.hold)
    capacity.heldRequests = options.discovery.holdMax
    if let backlog = given.backlog { capacity.backlog = Int32(backlog) }
  }
}

extension ConnectionBudget {
  /// Descriptors for the standard streams, signals, file watches, files that are reloaded, and
  /// those that the C library opens.
  private static let descriptorsReserved = 16

  /// The threads other than workers: credentials, discovery, the log, and one that looks up names.
  private static let threadsBeside = 4

  /// Calculates how many connections the descriptors and the memory allow, or takes the number of
  /// `--max-connections`.
  ///
  /// - Parameters:
  ///   - workers: the number of threads for clients.
  ///   - listeners: the number of listening sockets.
  ///   - operations: how many of them are for operators and health checks.
  ///   - discovery: the maximum number of descriptors that discovery uses.
  /// - Throws: wrong use, or an error if there are too few descriptors for even one connection.
  init(
    _ options: Options, limits: FrontendLimits, workers: Int, listeners: Int, operations: Int,
    discovery: Int
  ) throws(StartupError) {
    let loops = workers + operations
    // Each event loop has a poller and a wakeup, with one descriptor each.
    let needed =
      Self.descriptorsReserved + discovery + listeners + 2 * loops
      + operations * limits.capacity.reservedConnections
    let allowed = FileDescriptor.countMax
    guard allowed > needed else {
      throw StartupError(
        exitCode: .osError,
        message: "RLIMIT_NOFILE: \(allowed) descriptors are too few for \(workers) workers, "
          + "\(listeners) listeners and discovery; raise it to \(needed + 1) at least "
          + "(LimitNOFILE= in a unit)")
    }
    let asked = options.limits.maxConnections
    if let asked, !(1...allowed - needed).contains(asked) {
      throw .usage(
        "--max-connections",
        "\(asked) is not a number from 1 to \(allowed - needed), which RLIMIT_NOFILE allows")
    }
    self.init(
      descriptors: allowed - needed, memory: .current(threads: loops + Self.threadsBeside),
      bytesEach: limits.connectionBytesMax(hasClientCertificates: options.tls.clientCa != nil),
      requested: asked)
  }
}
