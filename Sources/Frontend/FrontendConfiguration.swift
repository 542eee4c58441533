package import HTTP1
package import Sys
package import Telemetry

/// Everything the frontend needs to start.
package struct FrontendConfiguration: Sendable {
  /// The sockets to serve. Each worker accepts from all public ones; those for operators and for
  /// health checks have a thread each.
  package var listeners: [Listener]
  /// Number of worker threads for clients, each with its own event loop; at least 1.
  package var workers: Int
  /// Limits and deadlines for all connections.
  package var limits: FrontendLimits
  /// Whether requests are logged, and whether with their path.
  package var accessLog: AccessLogMode
  /// Takes everything but the access log.
  package var log: Log
  /// Takes the lines of the access log.
  package var logWriter: LogWriter

  /// Collects the settings; traps where `workers` is less than 1.
  package init(
    listeners: [Listener], workers: Int, limits: FrontendLimits, accessLog: AccessLogMode,
    log: Log, logWriter: LogWriter
  ) {
    precondition(workers >= 1, "a frontend needs at least one worker")
    self.listeners = listeners
    self.workers = workers
    self.limits = limits
    self.accessLog = accessLog
    self.log = log
    self.logWriter = logWriter
  }
}

extension FrontendConfiguration {
  /// The part with the listeners of this name, which has workers of its own; nil if there are none.
  ///
  /// The listener for operators and that for health checks have one worker each, with
  /// `reservedConnections` to itself. So clients cannot take its places, and strangers on a port
  /// for health checks take nobody else's. Operators and load balancers may share an address with
  /// clients, and are not counted for it.
  func part(_ name: Listener.Name) -> FrontendConfiguration? {
    var part = self
    part.listeners.removeAll { $0.name != name }
    if part.listeners.isEmpty { return nil }
    part.limits.hasHealthListener = listeners.contains { $0.name == .health }
    if name == .public { return part }
    part.workers = 1
    part.limits.connectionsMax = limits.reservedConnections
    part.limits.oldestGivesWay = true
    // A connection has its first turn before others can take its place.
    part.limits.acceptBudget = max(1, limits.reservedConnections / 2)
    // Short turns keep the kernel's queue moving. Checks are not pipelined.
    part.limits.turnRequestsMax = 4
    part.limits.connectionsPerAddressMax = 0
    return part
  }
}

/// All limits and deadlines of connections, with their defaults. The options in LimitOptions.swift
/// take their defaults from here.
package struct FrontendLimits: Sendable {
  /// Size limits for the parts of a request.
  package var message = MessageLimits()

  /// The longest request body, in bytes, that the worker reads and discards to keep the connection
  /// open. With a longer body the connection closes.
  package var discardBytesMax: UInt64 = 1 << 20

  /// From `accept` to the end of the PROXY header. The specification asks for at least 3 s.
  package var proxyHeaderTimeout: Timeout = Timeout(seconds: 3)
  /// From `accept`, or from the end of the PROXY header, to the end of the TLS handshake, without
  /// the time that it waits for its turn.
  package var handshakeTimeout: Timeout = Timeout(seconds: 10)
  /// From the same start to the turn of the handshake. Vault's clients wait 60 s for an answer, and
  /// those with less patience close the connection themselves.
  package var turnTimeout: Timeout { Timeout(.nanoseconds(6 * handshakeTimeout.nanoseconds)) }
  /// From when a request head is due to its last byte. A client that sends one byte a second does
  /// not extend it.
  package var headTimeout: Timeout = Timeout(seconds: 10)
  /// From the answer to the last byte of a request body that is discarded.
  package var discardTimeout: Timeout = Timeout(seconds: 5)
  /// How long a handshake, a request head or an answer may take when the connection's place is
  /// needed, and how long a storm lasts before waiting handshakes are closed for it.
  package var firstRequestTime: Duration = .seconds(1)
  /// If new connections have waited for room for this long, places count as blocked, whatever their
  /// clients do. It is half of the time that Go's clients give a TLS handshake.
  package var fullTimeMax: Duration = .seconds(5)
  /// How much of a body must arrive within `firstRequestTime` when the connection's place is
  /// needed.
  package var bodyProgressBytes = 16 << 10
  /// From an answer to the first byte of the next request: more than the 60 s of an AWS ELB, less
  /// than the 350 s of an NLB.
  package var keepAliveTimeout: Timeout = Timeout(seconds: 75)
  /// From an answer until the kernel has taken its last byte. A client that does not read delays
  /// this.
  package var writeTimeout: Timeout = Timeout(seconds: 10)
  /// How long the worker still reads from a connection after the last answer. Closing earlier could
  /// cause a reset, which destroys that answer.
  package var lingerTimeout: Timeout = Timeout(seconds: 10)
  /// How long the kernel goes on sending after a connection is closed, if the client has no room.
  /// Also a client that reads slowly but steadily has only this time.
  package var restTimeout: Timeout { Timeout(.nanoseconds(6 * lingerTimeout.nanoseconds)) }
  /// How long a drain waits for open requests to finish.
  package var drainTimeout: Timeout = Timeout(seconds: 20)
  /// The longest time over which a drain closes idle connections. Their clients come back at once,
  /// and all together would be more than a server can take.
  package var closeSpread: Timeout = Timeout(seconds: 5)
  /// How long a drain waits for the first byte on a connection without an open request.
  package var drainSilenceTimeout: Timeout = Timeout(seconds: 1)
  /// How long a request waits for an active node before it is answered with 503. Zero: it does not
  /// wait.
  package var holdTimeout: Timeout = .zero
  /// The most requests that may wait for an active node at the same time, over all workers.
  package var heldMax = 1024

  /// The most requests on one connection before it closes; 0: no limit.
  package var requestsPerConnectionMax = 0
  /// The most connections at the same time, over all workers. Further ones replace others, or wait
  /// in the kernel's backlog.
  package var connectionsMax = 1024
  /// Extra connections for the listeners that are not public, so that operators and health checks
  /// can connect when `connectionsMax` is reached.
  package var reservedConnections = 16
  /// Health checks have a port of their own, which no filter of the clients' port can harm.
  var hasHealthListener = false
  /// When every place is taken, the oldest connection is closed for a new one, whatever it does: of
  /// a busy client, or the one that has most. This is for few places that strangers can take.
  package var oldestGivesWay = false
  /// With `oldestGivesWay`: if more connections than this wait in the kernel, it is a flood. This
  /// many are then accepted in one turn, so that the queue moves, whatever their requests cost.
  package var floodWaiting = 128
  /// The most connections at the same time from one client: an IPv4 address, or the /64 of an IPv6
  /// address. 0: no limit.
  package var connectionsPerAddressMax = 0
  /// The most TLS handshakes in progress at the same time from one client, as above. 0: no limit; a
  /// client that begins many waits behind the others.
  package var handshakesPerAddressMax = 0
  /// The length of the kernel's queue of connections that are not accepted yet. The kernel caps it
  /// at net.core.somaxconn.
  package var backlog = Int32.max

  /// The most connections that a worker accepts from a listener before it serves the others again.
  package var acceptBudget = 32
  /// The most bytes that a connection may read from its socket in one turn. This and the next three
  /// limits keep one client from delaying the others.
  package var turnBytesMax = 128 << 10
  /// The most reads in one turn. Each brings one TLS record, or the plain bytes that are there.
  package var turnReadsMax = 16
  /// The most requests answered in one turn.
  package var turnRequestsMax = 64
  /// An answer counts as one more request for each time that it has this many bytes, because a long
  /// answer is more work than a redirect.
  package var turnAnswerBytes = 512
  /// The most TLS handshakes that a worker begins in one turn of its loop, and the time after which
  /// it begins no more.
  package var turnHandshakesMax = 16
  package var turnHandshakeTime: Duration = .milliseconds(1)
  /// The time in one turn after which no more handshakes are continued, for each `Demand`. A
  /// client's certificates can cost more than its first message, and it can save up thousands.
  package var turnContinuationTime: Duration = .milliseconds(5)
  /// The most TLS handshakes of a worker that are begun and not finished. Real clients take up to
  /// half a second to continue, and a core begins some thousand in that time.
  package var handshakesMax = 4096
  /// How long TLS handshakes may wait before the worker begins the newest first.
  package var handshakeDelayTarget: Duration = .milliseconds(50)
  /// The operator counts on resumed sessions, so even in a storm each client gets a ticket.
  package var alwaysGivesTickets = false
  /// The most connections that continue in one turn of the loop, of those that had more to do. A
  /// turn takes a limited number of events, so with all of them, others would wait for many rounds.
  package var turnQueuedMax = 16
  /// The most held requests that a worker tries to answer in one turn of its loop.
  package var heldAnswersMax = 128
  /// The worker sends its gathered answers when they have this many bytes.
  package var gatherBytesMax = 64 << 10
  /// The most bytes that may wait to be sent on one connection: gathered answers, the largest
  /// answer after them, and what TLS adds.
  package var unsentBytesMax = 512 << 10

  /// What the kernel may buffer for one connection, besides `unsentBytesMax`. By default it would
  /// keep megabytes for a client that does not read its answers. Answers are small, and a request
  /// body need not come faster.
  package var socketBuffers = SocketBuffers(sendBytes: 64 << 10, receiveBytes: 128 << 10)

  /// The defaults.
  package init() {}
}

extension FrontendLimits {
  /// A TLS session with its buffers for two records, the connection object, and the kernel's own
  /// data about the socket.
  private static let sessionBytes = 48 << 10
  /// The largest ClientHello (48 KiB). OpenSSL holds it twice while its buffer grows.
  private static let handshakeBytes = 96 << 10
  /// What one read may add to an incomplete request head.
  private static let readBytes = 16 << 10

  /// The most memory, in bytes, that one client connection can take from this process and the
  /// kernel: an almost complete request head, answers that the client does not read, and full
  /// socket buffers. Client certificates, where they are asked for, come on top.
  package var connectionBytesMax: Int {
    let request = message.headBytesMax + Self.readBytes
    let answers = gatherBytesMax + message.requestLineBytesMax
    return Self.sessionBytes + max(Self.handshakeBytes, request + answers)
      + socketBuffers.sendBytes + socketBuffers.receiveBytes
  }
}
