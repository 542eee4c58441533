import Sys

/// One direction of a relayed connection.
///
/// It has no buffer of its own. It peeks at the source socket, sends those bytes, and then consumes
/// only as many as the destination has taken. The rest stays in the kernel, which provides the
/// backpressure.
struct Flow {
  /// The socket that has failed.
  enum Failure { case source, destination }

  enum State {
    case reading
    /// The destination's send buffer is full.
    case blocked
    case finished
  }

  /// The most blocks that one `pump` relays, so that a bulk transfer does not delay other relays.
  private static let blocksMax = 4

  private(set) var state = State.reading
  private(set) var bytes = 0
  var tuning = BufferTuning()
  /// The stream ends once `bytes` has reached this.
  var limit = Int.max

  mutating func finish() { state = .finished }

  /// Relays what has arrived. The poller reports the source socket again if more is left. At the
  /// end of the stream, the caller must shut down the destination.
  ///
  /// - Parameter isBroken: the source was reset, so its end of stream counts as a failure.
  mutating func pump(
    from source: RelaySocket, to destination: RelaySocket, _ pool: BufferPool, isBroken: Bool
  ) -> Failure? {
    if state == .finished { return nil }
    state = .reading
    for _ in 0..<Self.blocksMax {
      var peeked = TransferResult.endOfStream
      var sent = TransferResult.wouldBlock
      if bytes < limit {
        pool.withScratch(atLeast: BufferPool.blockBytes) { block in
          peeked = source.socket.peek(into: &block)
          if !block.isEmpty { sent = destination.socket.send(block.span) }
        }
      }
      switch (peeked, sent) {
      case (.wouldBlock, _): return nil
      case (.endOfStream, _) where !isBroken:
        state = .finished
        return nil
      case (.endOfStream, _), (.failed, _): return .source
      case (.bytes(let available), .bytes(let taken)):
        bytes += taken
        guard source.socket.discard(taken) == .bytes(taken) else { return .source }
        if taken < available {
          state = .blocked
          return nil
        }
        let isSourceEmpty = taken < BufferPool.blockBytes
        // Wait for more bytes. At `limit`, loop once more instead, which finishes the stream.
        if isSourceEmpty, bytes < limit { return nil }
      case (.bytes, .wouldBlock):
        state = .blocked
        return nil
      case (.bytes, _): return .destination
      }
    }
    return nil
  }
}
