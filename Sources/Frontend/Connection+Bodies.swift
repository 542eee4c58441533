import HTTP1
import Sys

// The body of a request that is answered already: discardingBody.

extension Connection {
  /// Reads and discards the body of the request that was just answered.
  ///
  /// - Parameter reason: why the connection closes after it; nil if another request may follow.
  func discardBody(_ worker: Worker, then reason: CloseReason?) -> Step {
    while true {
      if !receive.isEmpty {
        switch receive.withBytes({ body.discard($0) }) {
        case .needsMore(let used):
          receive.consume(used)
        case .finished(let used):
          receive.consume(used)
          transport.uncork()
          if let reason {
            beginLingering(worker, reason)
          } else {
            enter(.readingHead(.begun), since: worker.now, worker)
          }
          return .again
        case .tooLarge:
          beginLingering(worker, .bodyTooLarge)
          return .again
        case .malformed(let error):
          worker.control.counts.badRequests.add(error)
          // The answer is sent already, so the client cannot get another one.
          beginLingering(worker, .badRequest)
          return .again
        }
      }
      switch transport.read(into: receive) {
      case .bytes: noteBody(receive.count, worker)
      case .wouldBlock: return .wait
      case .budgetSpent: return .yield
      case .endOfStream: return closeGracefully(worker, .endOfStream)
      case .failed(let reason, let failure): return closeBroken(worker, reason, failure)
      }
    }
  }

  /// A body that comes byte by byte is no progress, or a few clients could keep every place.
  private func noteBody(_ bytes: Int, _ worker: Worker) {
    bodyBytes += bytes
    guard bodyBytes >= worker.limits.bodyProgressBytes else { return }
    bodyBytes = 0
    lastProgress = worker.now
    // Only the oldest of a list is asked to make room, and it must not hide the others.
    worker.connections.move(self, to: list)
  }
}
