import ProxyProtocol
import Sys
import TLS
import Telemetry

/// What a worker logs about connections, apart from the access log. Each worker logs warnings that
/// peers can cause at will at most once in 10 s, and each bug of this program once.
final class ConnectionLog {
  private let log: Log
  /// Asking `log` for its level would copy its handler, for each connection.
  private let tellsOfEach: Bool
  private var proxyErrors = LogLimiter()
  private var scarcity = LogLimiter()
  /// The crowd of handshakes that the log has told of: when it was seen last, how many clients were
  /// lost before it, and whether any had to wait for too long.
  private(set) var crowd: (last: MonotonicTime, lostBefore: UInt64, hasWaited: Bool)?
  private static let calmTime: Duration = .seconds(10)
  private(set) var reportedFaults: Set<String> = []

  init(_ log: Log) {
    self.log = log
    tellsOfEach = log.logLevel <= .debug
  }

  func refused(
    _ error: ProxyHeaderError, from peer: SocketAddress, now: MonotonicTime
  ) {
    guard let suppressed = proxyErrors.permit(now) else { return }
    log.warning(
      .proxyHeaderRefused, "PROXY header refused",
      metadata: [
        "reason": "\(error.message)", "peer": "\(peer)", "suppressed": "\(suppressed)",
      ])
  }

  func refusedSource(_ peer: SocketAddress, now: MonotonicTime) {
    guard let suppressed = proxyErrors.permit(now) else { return }
    log.warning(
      .proxySourceRefused, "connection refused: its address is not in --proxy-protocol-from",
      metadata: ["peer": "\(peer)", "suppressed": "\(suppressed)"])
  }

  func cannotAccept(_ error: SystemError, now: MonotonicTime) {
    guard let suppressed = scarcity.permit(now) else { return }
    log.warning(
      .acceptFailed, "cannot accept connections; raise LimitNOFILE or lower --max-connections",
      metadata: ["reason": "\(error)", "suppressed": "\(suppressed)"])
  }

  /// Tells that TLS handshakes wait for too long, once until `isCalm` tells the end.
  func isCrowded(_ counts: FrontendCounts, now: MonotonicTime) {
    if crowd?.hasWaited != true {
      log.warning(.overloadStarted, "TLS handshake queue is congested; serving the newest first")
    }
    crowd = (last: now, lostBefore: crowd?.lostBefore ?? Self.lost(counts), hasWaited: true)
  }

  /// Tells that a handshake is shed, unless a crowd has been told of. Others can take all room,
  /// though no handshake waits in the worker. Call it before this one is counted.
  func sheds(_ counts: FrontendCounts, now: MonotonicTime) {
    defer { crowd?.last = now }
    if crowd != nil { return }
    crowd = (last: now, lostBefore: Self.lost(counts), hasWaited: false)
    log.warning(.overloadStarted, "shedding TLS handshakes")
  }

  /// Tells that no handshake waits or is shed any more, when this has lasted for ten seconds.
  ///
  /// - Parameter isLast: the worker ends, and cannot tell it later.
  func isCalm(_ counts: FrontendCounts, now: MonotonicTime, isLast: Bool) {
    guard let crowd, isLast || now - crowd.last >= Self.calmTime else { return }
    self.crowd = nil
    log.warning(
      .overloadEnded, "TLS handshake queue has recovered",
      metadata: ["clients_lost": "\(Self.lost(counts) - crowd.lostBefore)"])
  }

  /// Clients that were closed for lack of time or room, or left while they waited.
  private static func lost(_ counts: FrontendCounts) -> UInt64 {
    counts.closed[.overload] + counts.closed[.abandonedHandshake]
  }

  func failed(_ failure: TLSFailure, _ connection: Connection) {
    log.debug(
      .tlsFailed, "TLS failed",
      metadata: [
        "reason": "\(failure.message)", "client": "\(connection.client)",
        "conn": "\(connection.id)",
      ])
  }

  /// Logs a bug of this program that closed this connection and no other.
  func report(_ fault: StaticString, _ connection: Connection) {
    let name = "\(fault)"
    guard reportedFaults.insert(name).inserted else { return }
    log.error(
      .internalError, "internal error: a connection was closed; please report this",
      metadata: [
        "fault": "\(name)", "client": "\(connection.client)", "conn": "\(connection.id)",
      ])
  }

  func closed(_ connection: Connection, _ reason: CloseReason) {
    guard tellsOfEach else { return }
    log.debug(
      .connectionClosed, "connection closed",
      metadata: [
        "reason": "\(reason.rawValue)", "client": "\(connection.client)",
        "conn": "\(connection.id)", "requests": "\(connection.requests)",
      ])
  }
}
