package import Sys

/// Reads a PROXY header from a socket. The header stays in the kernel until it is complete; then
/// exactly its bytes are read, because the bytes after it may be for TLS.
package struct ProxyHeaderReader {
  /// The socket's current low-water mark, in bytes.
  private var lowWater: Int32 = 1

  package init() {}

  /// Part of a header has arrived.
  package var hasBegun: Bool { lowWater > 1 }

  /// Peeks at the socket, and reads the header when it is complete.
  ///
  /// - Parameter seen: how many bytes the previous peek returned. Only the recursive call sets it.
  /// - Returns: the results of the peek and of the parser. If there was nothing to parse, `header`
  ///   is nil and `result` says why.
  package mutating func read(
    _ socket: borrowing StreamSocket, _ pool: BufferPool, _ parser: ProxyHeaderParser,
    seen: Int = 0
  ) -> (result: TransferResult, header: ProxyParseResult?) {
    let (peeked, parsed) = pool.withScratch(atLeast: BufferPool.blockBytes) { output in
      (socket.peek(into: &output), parser.parse(output.span))
    }
    guard case .bytes(let count) = peeked else { return (peeked, nil) }
    switch parsed {
    case .incomplete(let needs):
      // If the socket has more bytes than the peek returned, they have usually just arrived, so
      // peek again. If the second peek shows nothing new, it has stopped at a TCP urgent byte.
      // Refuse such a header, because the socket would stay readable and keep the worker in a busy
      // loop.
      if socket.unreadBytes > count {
        guard count > seen else { return (peeked, .failed(.notProxyHeader)) }
        return read(socket, pool, parser, seen: count)
      }
      setLowWater(needs, of: socket)
    case .complete(_, let consumed):
      setLowWater(1, of: socket)
      guard case .bytes(consumed) = socket.discard(consumed) else { return (.endOfStream, nil) }
    // The health port may go on to read a request. Reset the low-water mark, or the poller might
    // not report that request's last bytes.
    case .failed: setLowWater(1, of: socket)
    }
    return (peeked, parsed)
  }

  /// Makes the socket readable only once it has this many bytes (SO_RCVLOWAT). An incomplete header
  /// stays in the socket, so the level-triggered poller would otherwise wake the worker all the
  /// time.
  private mutating func setLowWater(_ bytes: Int, of socket: borrowing StreamSocket) {
    guard bytes != lowWater else { return }
    lowWater = Int32(clamping: bytes)
    // If the option cannot be set, the deadline still limits the wait.
    try? socket.setReceiveLowWater(bytes)
  }
}
