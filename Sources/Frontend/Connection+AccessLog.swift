import HTTP1
import Sys
import TLS
import Telemetry

/// Whether and how requests are logged.
package enum AccessLogMode: Sendable {
  case off
  /// One line for each request, without the path.
  case withoutPath
  /// One line for each request, with the path but never the query.
  case withPath
}

extension Connection {
  /// Writes one line for the request that was just answered. It never shows a query, a field or a
  /// body.
  ///
  /// - Parameter locationHost: the host that the client was redirected to; empty without a
  ///   redirect.
  func logAccess(
    _ head: RequestHead, _ bytes: Span<UInt8>, status: Int, locationHost: String,
    since start: MonotonicTime, _ worker: Worker
  ) {
    func text(_ range: Range<Int>) -> String {
      String(decoding: range.map { bytes[$0] }, as: UTF8.self)
    }
    var line = accessLine(worker, status: status, since: start)
    if !locationHost.isEmpty { line.append("location_host", locationHost) }
    // Values that the client chooses come last, so that they cannot push the others out of the
    // line.
    line.append("method", text(head.methodRange), clip: 64)
    if let subject = transport.clientSubject { line.append("client_cert", subject, clip: 512) }
    if worker.accessLog == .withPath {
      let path = text(head.target.range.lowerBound..<head.target.pathEnd)
      line.append("path", (head.target.needsSlash ? "/" : "") + path)
    }
    worker.logWriter.write(line)
  }

  /// Writes one line for a request that is refused. It has no method and no path, because the
  /// request may be damaged, so that they could have any part of it.
  func logRefusal(status: Int, _ worker: Worker) {
    // As for other answers, the time that the client took for its request does not count.
    let start = if case .holding = phase { since } else { worker.now }
    var line = accessLine(worker, status: status, since: start)
    if let subject = transport.clientSubject { line.append("client_cert", subject, clip: 512) }
    worker.logWriter.write(line)
  }

  /// The start of each line: what the client cannot choose.
  private func accessLine(
    _ worker: Worker, status: Int, since start: MonotonicTime
  ) -> LogLine {
    var line = LogLine(worker.logWriter.format, level: .info, .access, message: "request")
    line.append("client", client.description)
    if proxy.client != nil { line.append("lb", peer.description) }
    if let endpoint = proxy.vpcEndpointID { line.append("vpce", endpoint) }
    line.append("conn", "\(id)")
    line.append("status", "\(status)")
    let microseconds = (MonotonicTime.now() - start).wholeNanoseconds / 1000
    line.append("dur_us", "\(microseconds)")
    if let version = transport.tlsVersion { line.append("tls", version.label) }
    if let group = transport.group { line.append("group", group.rawValue) }
    return line
  }
}
