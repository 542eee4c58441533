package import ProxyProtocol
package import Redirect
import Sys

package struct PassthroughSettings: Sendable {
  /// What the kernel may buffer for each of a connection's two sockets, unless it is autotuning.
  static let fixedBuffers = SocketBuffers(sendBytes: 128 << 10, receiveBytes: 128 << 10)
  /// Each permitted connection adds this much to the `BufferBudget`, the memory that all relays
  /// share for larger buffers.
  private static let sharedBytes = 256 << 10
  /// The memory budget of one connection, with its objects and the kernel's sockets.
  package static let connectionBytes =
    2 * fixedBuffers.totalBytes + (8 << 10) + sharedBytes

  package var inbound = ProxyPolicy.off
  /// The PROXY header that the node gets; nil for none.
  package var outbound: ProxyHeader.Version?
  package var proxyHeaderTimeout = Duration.seconds(3)
  /// How long to wait for the client's first byte.
  package var handshakeTimeout = Duration.seconds(10)
  /// The timeout for connecting to one address. It allows for one lost SYN.
  package var connectTimeout = Duration.seconds(3)
  package var hold = HoldPolicy.standard
  package var idleTimeout = Duration.seconds(3600)
  /// The idle timeout once the node has closed its side.
  package var lingerTimeout = Duration.seconds(10)
  package var logsConnections = false
  package private(set) var connectionsMax = 1
  private(set) var bufferBudgetBytes = 0

  package init() {}

  /// - Parameters:
  ///   - connections: `--max-connections`. Relays may take half of these connections.
  ///   - spareBytes: memory that no connection's budget includes.
  package mutating func setBudget(connections: Int, spareBytes: Int) {
    connectionsMax = max(1, connections / 2)
    bufferBudgetBytes = connectionsMax * Self.sharedBytes + spareBytes
  }
}
