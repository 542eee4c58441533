package import ProxyProtocol
package import Sys

/// The settings and limits of the passthrough port.
package struct PassthroughSettings: Sendable {
  /// What the kernel may buffer for each of a connection's two sockets. There is no other buffer.
  package static let socketBuffers = SocketBuffers(sendBytes: 128 << 10, receiveBytes: 256 << 10)
  /// The most memory that one connection can take, with its objects and the kernel's sockets.
  package static let connectionBytesMax =
    2 * (socketBuffers.sendBytes + socketBuffers.receiveBytes) + (8 << 10)

  /// Whether clients' connections begin with a PROXY header.
  package var inbound = ProxyPolicy.off
  /// The PROXY header that the node gets; nil for none.
  package var outbound: ProxyHeader.Version?
  package var proxyHeaderTimeout = Duration.seconds(3)
  /// Long enough for one lost SYN.
  package var connectTimeout = Duration.seconds(3)
  /// How long a connection waits for an active node, in total.
  package var hold = Duration.seconds(10)
  /// It waits at least until this long after a lost node was last known to be active.
  package var electionTime = Duration.zero
  package var idleTimeout = Duration.seconds(3600)
  /// The idle timeout once the node has closed its side.
  package var lingerTimeout = Duration.seconds(10)
  package var logsConnections = false

  /// The pause between two attempts to connect while the same node stays active.
  var retryInterval = Duration.milliseconds(100)
  /// A connection that is being retired is closed after this time without traffic, if the node has
  /// spoken last: no request is then likely to be in flight.
  var quietTime = Duration.milliseconds(200)
  /// The same while no node is active: further requests would fail, and a new connection is held.
  var electionQuietTime = Duration.milliseconds(20)
  /// The same if the client has not sent anything yet.
  var firstByteTime = Duration.seconds(1)
  /// After this time it is closed in any case.
  var retireTime = Duration.seconds(10)

  package init() {}
}
