import HTTP1
import Serving
import Sys
import Telemetry

/// What the connections of one worker may use: the time, limits, buffers and counters. It gives no
/// access to the worker or to other connections.
final class ConnectionContext {
  let limits: FrontendLimits
  let capacity: ConnectionLimits
  /// Empty blocks, which connections borrow while they have bytes to store.
  let buffers: BufferPool
  let counts: FrontendCounts
  let outcomes: Counters<Outcome>
  let log: ConnectionLog
  let accessLog: AccessLog
  let drain: DrainController
  var orphans: OrphanLimit

  /// The start of this loop iteration.
  private(set) var now: MonotonicTime
  private(set) var date: HTTPDate
  private var dateSeconds: Int64
  private(set) var responsesInIteration: UInt64 = 0
  /// Whether the handshake queue is congested, or was during this iteration.
  var isCongested = false

  init(
    _ configuration: FrontendConfiguration, capacity: ConnectionLimits, counts: FrontendCounts,
    outcomes: Counters<Outcome>, state: FrontendState, faults: Faults, now: Moment
  ) {
    limits = configuration.limits
    self.capacity = capacity
    self.counts = counts
    self.outcomes = outcomes
    buffers = BufferPool(faults: faults)
    log = ConnectionLog(configuration.log)
    accessLog = AccessLog(mode: configuration.accessLog, writer: configuration.logWriter)
    drain = DrainController(
      state: state, timeouts: limits.timeouts,
      hasTLS: configuration.listeners.contains(where: \.isTLS))
    orphans = OrphanLimit(capacity.share(of: capacity.slots.limit), for: limits.timeouts.orphan)
    self.now = now.monotonic
    dateSeconds = now.epochSeconds
    date = HTTPDate(WallClock.httpText(dateSeconds))
  }

  func beginIteration(at moment: Moment) {
    now = moment.monotonic
    responsesInIteration = 0
    guard moment.epochSeconds != dateSeconds else { return }
    dateSeconds = moment.epochSeconds
    date = HTTPDate(WallClock.httpText(dateSeconds))
  }

  @inline(__always)
  func countResponse(status: Int, method: MethodLabel) {
    responsesInIteration &+= 1
    counts.countResponse(status: status, method: method)
  }

  /// Whether new clients are waiting, in the handshake queue or in the kernel's backlog.
  var isOverloaded: Bool { isCongested || capacity.slots.isSaturated }
}

/// A listener, with one worker's responder for it.
final class HTTPService {
  let listener: Listener
  let responder: any Responder
  let peerAwareResponder: (any PeerAwareResponder)?

  init(_ listener: Listener) {
    self.listener = listener
    responder = listener.makeResponder()
    peerAwareResponder = responder as? any PeerAwareResponder
  }
}

/// The addresses and identifiers of one connection, for limits and logs.
final class PeerInfo {
  /// The connection's number in the log, unique over all workers.
  let id: UInt64
  /// Identifies the connection in its worker's poller events and queues.
  let token: UInt64
  /// The other end of the socket: the client, or a load balancer.
  let address: SocketAddress
  /// The client that a PROXY header names; nil without a header, or if its command is LOCAL or
  /// UNKNOWN.
  var proxiedClient: SocketAddress?
  var vpcEndpointID: String?
  var clientClass = ClientClass.light
  /// A more exact cause of failure than the `CloseReason`, such as plain HTTP on a TLS port; nil if
  /// none is known.
  var failure: Outcome?

  init(id: UInt64, token: UInt64, address: SocketAddress) {
    self.id = id
    self.token = token
    self.address = address
  }

  var client: SocketAddress { proxiedClient ?? address }
}
