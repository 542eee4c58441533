import ProxyProtocol
import Sys
import TLS
import Telemetry

/// What a worker logs about connections, apart from the access log. Warnings that peers can cause
/// at will are rate-limited, and each bug of this program is logged once.
final class ConnectionLog {
  private let log: Log
  /// Cached, because reading `log.logLevel` for each connection would copy the log's handler.
  private let isDebug: Bool
  private var proxyLimiter = LogLimiter()
  private(set) var reportedFaults: Set<String> = []

  init(_ log: Log) {
    self.log = log
    isDebug = log.logLevel <= .debug
  }

  func proxyHeaderRefused(_ error: ProxyHeaderError, _ peer: PeerInfo, now: MonotonicTime) {
    let suppressed = proxyLimiter.permit(now)
    guard let suppressed else { return }
    log.warning(
      .proxyHeaderRefused, "PROXY header refused",
      metadata: [
        "reason": "\(error.message)", "peer": "\(peer.address)", "suppressed": "\(suppressed)",
      ])
  }

  func proxySourceRefused(_ peer: PeerInfo, now: MonotonicTime) {
    let suppressed = proxyLimiter.permit(now)
    guard let suppressed else { return }
    log.warning(
      .proxySourceRefused, "connection refused: its address is not in --proxy-protocol-from",
      metadata: ["peer": "\(peer.address)", "suppressed": "\(suppressed)"])
  }

  func connectionFailed(_ message: Log.Message, _ error: some Error) {
    log.error(.connectionFailed, message, metadata: ["reason": "\(error)"])
  }

  func tlsFailed(_ failure: TLSFailure, _ peer: PeerInfo) {
    guard isDebug else { return }
    log.debug(
      .tlsFailed, "TLS failed",
      metadata: ["reason": "\(failure.message)", "client": "\(peer.client)", "conn": "\(peer.id)"])
  }

  func internalError(_ fault: StaticString, _ peer: PeerInfo) {
    let isNew = reportedFaults.insert("\(fault)").inserted
    guard isNew else { return }
    log.error(
      .internalError, "internal error: a connection was closed; please report this",
      metadata: ["fault": "\(fault)", "client": "\(peer.client)", "conn": "\(peer.id)"])
  }

  func closed(_ peer: PeerInfo, _ reason: CloseReason, requests: Int) {
    guard isDebug else { return }
    log.debug(
      .connectionClosed, "connection closed",
      metadata: [
        "reason": "\(reason.rawValue)", "client": "\(peer.client)", "conn": "\(peer.id)",
        "requests": "\(requests)",
      ])
  }
}
