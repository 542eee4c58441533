import Sys
import TLS

// The end of a connection: lingering, closed. Only `giveWay` sends. The other functions leave bytes
// in the send buffer, which is sent at the end of the step, or discarded by `close`.

extension Connection {
  /// Sends FIN, then discards what the client still sends until the client closes, too.
  func linger(_ worker: Worker, _ reason: CloseReason, finIsSent: Bool) -> Step {
    if !finIsSent {
      transport.shutdownWriting()
      enter(.lingering(reason, finIsSent: true), since: worker.now, worker)
    }
    while true {
      switch transport.discard() {
      case .bytes: continue
      case .wouldBlock: return .wait
      case .budgetSpent: return .yield
      case .endOfStream, .failed: return close(worker, reason)
      }
    }
  }

  /// Queues close_notify and keeps reading for a while. Closing with unread bytes would cause a
  /// reset, which can destroy answers on their way to the client.
  func beginLingering(_ worker: Worker, _ reason: CloseReason, finIsSent: Bool = false) {
    receive.removeAll()
    transport.end()
    transport.becomeReadable()
    enter(.lingering(reason, finIsSent: finIsSent), since: worker.now, worker)
  }

  /// Ends a connection that has no open request. It lingers while answers wait in the kernel: if
  /// the client sent something after the close, the kernel would answer with a reset and discard
  /// them.
  @discardableResult
  func closeGracefully(_ worker: Worker, _ reason: CloseReason) -> Step {
    if transport.isOnItsWay { return giveWay(worker, reason) }
    beginLingering(worker, reason)
    return .again
  }

  /// Ends the connection at once, even if answers still wait in the kernel. Sends close_notify if
  /// the kernel takes it, and does not wait for the client's.
  @discardableResult
  func giveWay(_ worker: Worker, _ reason: CloseReason) -> Step {
    // Looks at the answers only: close_notify may have to wait although the client took them all.
    if reason == .reclaimed, !transport.isOnItsWay {
      transport.limitRest(to: .zero)
      hasNoRest = true
    }
    transport.sayGoodbye()
    _ = transport.send()
    return close(worker, reason)
  }

  /// Whether the client could lose something if the connection were closed now. This decides both
  /// whom a drain waits for, and whom it counts as cut.
  var isUnderWay: Bool {
    switch phase {
    case .readingProxyHeader, .handshaking(.due): transport.hasReceived
    case .readingHead(.due), .readingHead(.idle), .closed: false
    case .handshaking, .readingHead(.begun), .holding, .writingResponse, .discardingBody: true
    // Nobody knows where a refused request ends.
    case .lingering(.badRequest, _), .lingering(.clientCertificate, _): true
    // Many clients read the answer only when they have sent all of the body. And what a client
    // sends after the close destroys answers that wait in the kernel.
    case .lingering: !body.isFinished || transport.unsentBytes > 0 || !transport.isOnItsWay
    }
  }

  /// Closes the connection, because a drain has no time left.
  func cut(on worker: Worker) {
    if case .closed = phase { return }
    // A worker that is late has not seen the last requests. They are answered, or count as cut.
    if !isUnderWay, transport.hasUnreadBytes, transport.lookAgain() { advance(on: worker) }
    let reason: CloseReason =
      if case .lingering(let earlier, _) = phase { earlier } else { .drained }
    close(worker, isUnderWay ? .drainTimeout : reason)
  }

  /// Ends the connection after a failed read. A TLS alert may still have to be sent.
  func closeBroken(_ worker: Worker, _ reason: CloseReason, _ failure: TLSFailure?) -> Step {
    if let failure { worker.connectionLog.failed(failure, self) }
    if reason != .tlsError || transport.unsentBytes == 0 { return close(worker, reason) }
    beginLingering(worker, reason)
    return .again
  }

  /// Ends the connection after a socket error, which closes both directions. Bytes that came before
  /// the error can still be read and may tell its cause: a client that refuses our certificate
  /// sends an alert, then resets the connection because it has not read all our handshake messages.
  /// So a handshake reads once more. Nothing is sent.
  @discardableResult
  func breakOff(on worker: Worker) -> Step {
    var reason = phase.reasonWhenBroken
    if case .handshaking(.begun) = phase, transport.hasSession {
      transport.becomeReadable()
      switch worker.stepHandshake(of: self) {
      case .failed(let failure):
        noteFailedHandshake(failure, worker)
        reason = failure.reason == .connectionReset ? .reset : .handshakeFailed
      case .done:
        noteHandshake(worker)
        reason = .reset
      case .budgetSpent: reason = .reset
      case .wantsRead, .closed: break
      }
    } else if phase.isWaitingForTurn, isKeptWaiting(by: worker) {
      reason = .abandonedHandshake
    } else if case .readingProxyHeader = phase, transport.hasReceived {
      reason = .reset
    } else if case .handshaking(.due) = phase, transport.hasSession {
      reason = .reset
    } else if case .handshaking(.due) = phase, transport.hasUnreadBytes {
      reason = isKeptWaiting(by: worker) ? .abandonedHandshake : .reset
    }
    return close(worker, reason)
  }

  /// Closes the connection, frees all it holds, and counts the reason. Every connection ends here.
  /// It cannot fail.
  @discardableResult
  func close(_ worker: Worker, _ reason: CloseReason) -> Step {
    if case .closed = phase { return .closed }
    if phase.isWaitingForTurn, reason != .noData {
      worker.control.counts.handshakeWaits.add(worker.now - lastProgress)
    }
    receive.removeAll()
    transport.discardUnsent()
    // The answer has waited for the rest of the request, which will not be read any more.
    if !body.isFinished { transport.uncork() }
    if !hasNoRest, !transport.isOnItsWay {
      let isLate = reason == .writeTimeout || reason == .overflow
      let mayRest = !isLate && worker.rests.take(worker.limits.restTimeout, now: worker.now)
      transport.limitRest(to: mayRest ? worker.limits.restTimeout : .zero)
    }
    enter(.closed(reason), since: worker.now, worker)
    worker.remove(self, reason)
    if let fault = worker.buffers.faults.take() { worker.report(fault, self) }
    return .closed
  }
}
