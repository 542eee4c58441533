import HTTP1
import Sys
import TLS
import Telemetry

package enum AccessLogMode: Sendable {
  case off, withoutPath, withPath
}

/// Writes one line for each request. A line never contains a query, a header or a body.
struct AccessLog {
  let mode: AccessLogMode
  let writer: LogWriter

  var isEnabled: Bool { mode != .off && writer.isEnabled }

  /// - Parameter locationHost: where the client was redirected; empty for any other response.
  func write(
    _ head: RequestHead, _ bytes: Span<UInt8>, status: Int, locationHost: String,
    since start: MonotonicTime, _ peer: PeerInfo, _ transport: Transport
  ) {
    func text(_ range: Range<Int>) -> String {
      String(decoding: range.map { bytes[$0] }, as: UTF8.self)
    }
    var line = line(status: status, since: start, peer, transport)
    if !locationHost.isEmpty { line.append("location_host", locationHost) }
    // A line has a maximum length. Values that the client chooses come last, so that a long one
    // cannot push other values out.
    line.append("method", text(head.methodRange), clip: 64)
    if let subject = transport.clientSubject { line.append("client_cert", subject, clip: 512) }
    if mode == .withPath {
      line.append("path", (head.target.needsSlash ? "/" : "") + text(head.target.path))
    }
    writer.write(line)
  }

  /// Logs a refused request without its method and path. In a malformed request, the parser could
  /// mistake any bytes for those, such as a header's value.
  func writeRejection(
    status: Int, since start: MonotonicTime, _ peer: PeerInfo, _ transport: Transport
  ) {
    var line = line(status: status, since: start, peer, transport)
    if let subject = transport.clientSubject { line.append("client_cert", subject, clip: 512) }
    writer.write(line)
  }

  private func line(
    status: Int, since start: MonotonicTime, _ peer: PeerInfo, _ transport: Transport
  ) -> LogLine {
    var line = LogLine(writer.format, level: .info, .access, message: "request")
    line.append("client", peer.client.description)
    if peer.proxiedClient != nil { line.append("lb", peer.address.description) }
    if let endpoint = peer.vpcEndpointID { line.append("vpce", endpoint) }
    line.append("conn", "\(peer.id)")
    line.append("status", "\(status)")
    line.append("dur_us", "\((MonotonicTime.now() - start).wholeNanoseconds / 1000)")
    if let version = transport.tlsVersion { line.append("tls", version.label) }
    if let group = transport.group { line.append("group", group.rawValue) }
    return line
  }
}
