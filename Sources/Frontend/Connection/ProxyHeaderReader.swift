import ProxyProtocol
import Sys

/// Reads a PROXY header from a socket. The header stays in the kernel until it is complete; then
/// exactly its bytes are read, because the bytes after it may be for TLS.
struct ProxyHeaderReader {
  /// The socket's current low-water mark, in bytes.
  private var lowWater: Int32 = 1

  /// Part of a header has arrived.
  var hasBegun: Bool { lowWater > 1 }

  /// Peeks at the socket, and reads the header when it is complete.
  ///
  /// - Parameter seen: how many bytes the previous peek returned.
  /// - Returns: the parser's result; nil where `result` says why there was nothing to parse.
  mutating func read(
    _ socket: borrowing StreamSocket, _ pool: BufferPool, _ parser: ProxyHeaderParser,
    seen: Int = 0
  ) -> (result: ReadResult, header: ProxyParseResult?) {
    let (peeked, parsed) = pool.withScratch(atLeast: BufferPool.blockBytes) { output in
      (socket.peek(into: &output), parser.parse(output.span))
    }
    let count: Int
    switch peeked {
    case .bytes(let peeked): count = peeked
    case .wouldBlock: return (.wouldBlock, nil)
    case .endOfStream: return (.endOfStream, nil)
    case .failed: return (.failed(.reset, nil), nil)
    }
    switch parsed {
    case .incomplete(let needs):
      // The socket has more bytes than the peek returned. Either they have just arrived, and a
      // second peek shows them, or they follow an urgent byte, which a peek does not pass. In the
      // second case the header is refused, because the poller would wake the worker without end.
      if socket.unreadBytes > count {
        guard count > seen else { return (.bytes, .failed(.notProxyHeader)) }
        return read(socket, pool, parser, seen: count)
      }
      setLowWater(needs, of: socket)
    case .complete(_, let consumed):
      setLowWater(1, of: socket)
      guard case .bytes(consumed) = socket.discard(consumed) else {
        return (.failed(.reset, nil), nil)
      }
    case .failed: break
    }
    return (.bytes, parsed)
  }

  /// Makes the poller wake the worker only when more bytes have arrived than the last peek
  /// returned. Otherwise an incomplete header would wake it all the time, because polling is
  /// level-triggered.
  private mutating func setLowWater(_ bytes: Int, of socket: borrowing StreamSocket) {
    guard bytes != lowWater else { return }
    lowWater = Int32(clamping: bytes)
    // If the option cannot be set, the deadline still limits the wait.
    try? socket.setReceiveLowWater(bytes)
  }
}
