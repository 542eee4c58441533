import HTTP1
import Sys

// Requests and answers: readingHead, holding, writingResponse.

extension Connection {
  /// Answers every complete request in the buffer, then reads more.
  func readHead(_ worker: Worker) -> Step {
    while true {
      if !receive.isEmpty {
        if requestsLeft == 0 { return .yield }
        switch receive.withBytes({ parser.parse($0) }) {
        case .complete(let head):
          guard transport.isClientTrusted(at: worker.now) else {
            return refuseClient(head, worker)
          }
          answer(head, heldSince: nil, mayHold: true, worker)
          guard case .writingResponse(then: .readHead) = phase,
            transport.unsentBytes < worker.limits.gatherBytesMax
          else { return .again }
          continue
        case .failed(let error):
          worker.control.counts.badRequests.add(error)
          return refuse(parser.method, error.status, error.message, reason: .badRequest, worker)
        case .incomplete:
          break
        }
      }
      // Sends the gathered answers before it reads more.
      if case .writingResponse = phase { return .again }
      switch transport.read(into: receive) {
      case .bytes: beginHead(worker)
      case .wouldBlock:
        if transport.isInRecord {
          beginHead(worker)
        } else if requests > 0, receive.isEmpty || !parser.hasBegun {
          // Bytes that were no request must not keep a place: each would begin a new head.
          if requestsLeft == worker.limits.turnRequestsMax, worker.needsPlaceOfActive() {
            return closeGracefully(worker, .reclaimed)
          }
          becomeIdle(worker)
        }
        return .wait
      case .budgetSpent: return .yield
      case .endOfStream:
        return closeGracefully(
          worker, receive.isEmpty && requests == 0 ? .noData : .endOfStream)
      case .failed(let reason, let failure):
        return closeBroken(worker, reason, failure)
      }
    }
  }

  /// Part of a request has arrived.
  private func beginHead(_ worker: Worker) {
    if case .readingHead(.begun) = phase { return }
    let since = if case .readingHead(.due) = phase { self.since } else { worker.now }
    enter(.readingHead(.begun), since: since, worker)
  }

  /// Marks the connection as idle, after a read has found no further request. Without that read,
  /// the worker could close the connection to make room while its next request waits in the kernel.
  private func becomeIdle(_ worker: Worker) {
    if case .readingHead(.idle) = phase { return }
    enter(.readingHead(.idle), since: since, worker)
  }

  /// Writes the answer to one request into the send buffer, and decides what follows.
  ///
  /// - Parameters:
  ///   - heldSince: when the request was first held; nil where it never was.
  ///   - mayHold: false where the request must be answered now.
  private func answer(
    _ head: RequestHead, heldSince: MonotonicTime?, mayHold: Bool, _ worker: Worker
  ) {
    let keepsAlive = mayKeepAlive(head, worker) && !worker.needsPlaceOfActive()
    let hasHold =
      worker.now < worker.holdsEnd && worker.limits.holdTimeout > .zero
      && (heldSince != nil || worker.admission.hasHoldLeft)
    let context = ResponseContext(
      keepsAlive: keepsAlive, version: head.version, isHead: head.method == .head,
      date: worker.date, mayHold: mayHold && hasHold, isLeaving: worker.isLeaving)

    let responder = worker.responders[listenerIndex]
    let room = responder.responseBytesMax + head.target.encodedCount
    let before = transport.unsentBytes
    let outcome = receive.withBytes { bytes in
      transport.write(atLeast: room) { output in
        responder.respond(to: head, bytes: bytes, context: context, into: &output)
      }
    }
    switch outcome {
    case nil:
      close(worker, .overflow)
    case .hold where context.mayHold:
      beginHold(head, heldSince: heldSince, worker)
    case .hold:
      worker.buffers.faults.report("a responder holds a request that it must answer")
      close(worker, .internalError)
    case .rejected(let status, let reason):
      worker.listeners[listenerIndex].reportRejection(reason, client)
      complete(status: status, locationHost: "", unsentBytes: 0)
    case .answered(let status, let locationHost, let unsentBytes):
      complete(status: status, locationHost: locationHost, unsentBytes: unsentBytes)
    }

    @inline(__always)
    func complete(status: Int, locationHost: String, unsentBytes: Int) {
      let bytes = transport.unsentBytes - before + unsentBytes
      let cost = 1 + bytes / worker.limits.turnAnswerBytes
      requestsLeft = max(0, requestsLeft - cost)
      if locationHost.isEmpty { noteHealthCheck(head, worker) }
      requests += 1
      worker.countAnswer(status: status, method: receive.withBytes { MethodLabel(head, $0) })
      if worker.accessLog != .off, worker.logWriter.isEnabled {
        let start = heldSince ?? worker.now
        receive.withBytes { bytes in
          logAccess(
            head, bytes, status: status, locationHost: locationHost, since: start, worker)
        }
      }
      let isWhole = takeFromBuffer(head, worker)
      finishAnswer(head, isWhole: isWhole, keepsAlive: keepsAlive, worker)
    }
  }

  /// Remembers a client that asks for health over TLS. Its next check may need a handshake.
  @inline(never)
  private func noteHealthCheck(_ head: RequestHead, _ worker: Worker) {
    let responder = worker.responders[listenerIndex]
    guard transport.hasSession, receive.withBytes({ responder.isHealthPath(head.target, in: $0) })
    else { return }
    worker.admission.healthCheckers.add(client, now: worker.now)
  }

  /// Whether another request may follow on this connection.
  private func mayKeepAlive(_ head: RequestHead, _ worker: Worker) -> Bool {
    // After a final answer to `Expect: 100-continue`, the server cannot tell whether a body or the
    // next request follows (RFC 9110 §10.1.1).
    guard head.keepsAlive, !head.expectsContinue else { return false }
    if worker.isLeaving, !hasMore(behind: head, worker), worker.isTimeToClose(self) { return false }
    let requestsMax = worker.limits.requestsPerConnectionMax
    if requestsMax > 0, requests + 1 >= requestsMax { return false }
    return !exceedsDiscard(head, worker)
  }

  /// The request announces a body that is longer than the worker is willing to read.
  private func exceedsDiscard(_ head: RequestHead, _ worker: Worker) -> Bool {
    if case .length(let bytes) = head.framing {
      bytes > worker.limits.discardBytesMax
    } else {
      false
    }
  }

  /// Removes the answered head from the buffer, and what has arrived of its body.
  ///
  /// - Returns: whether the whole body had arrived.
  private func takeFromBuffer(_ head: RequestHead, _ worker: Worker) -> Bool {
    receive.consume(head.headBytes)
    // The previous body is finished, so `body` is still `.none`.
    if case .none = head.framing { return true }
    body = BodyDiscard(head.framing, limits: worker.limits)
    if receive.isEmpty { return body.isFinished }
    switch receive.withBytes({ body.discard($0) }) {
    case .needsMore(let used), .finished(let used): receive.consume(used)
    // Stays in the buffer: `discardBody` finds the error again after the answer is sent.
    case .tooLarge, .malformed: break
    }
    return body.isFinished
  }

  /// Whether the client has sent more behind this whole request, or may have. A worker that leaves
  /// still answers that. Bytes of an unfinished body are no further request: one behind it is not
  /// answered, and its client knows that it may send it again (RFC 9112 §9.3.2).
  private func hasMore(behind head: RequestHead, _ worker: Worker) -> Bool {
    var body = BodyDiscard(head.framing, limits: worker.limits)
    let rest = receive.count - head.headBytes
    let discarded = receive.withBytes { body.discard($0.extracting(last: rest)) }
    guard case .finished(let used) = discarded else { return false }
    return rest > used || transport.lookAgain()
  }

  /// - Parameter isWhole: the whole body has arrived.
  private func finishAnswer(
    _ head: RequestHead, isWhole: Bool, keepsAlive: Bool, _ worker: Worker
  ) {
    if keepsAlive {
      // Only this answer may wait for the body. Earlier answers in the send buffer belong to
      // complete requests and leave at once.
      if !isWhole, !phase.isWriting { transport.cork() }
      let next = isWhole ? AfterResponse.readHead : .discardBody(then: nil)
      return enter(.writingResponse(then: next), since: worker.now, worker)
    }
    let isTooLarge = exceedsDiscard(head, worker)
    let reason: CloseReason =
      isTooLarge ? .bodyTooLarge : worker.isLeaving ? .drained : .answered
    // Many clients read the answer only when they have sent all of the body. After `Expect:
    // 100-continue`, there may be none.
    if !isWhole, !isTooLarge, !head.expectsContinue {
      if !phase.isWriting { transport.cork() }
      return enter(.writingResponse(then: .discardBody(then: reason)), since: worker.now, worker)
    }
    transport.sayGoodbye()
    // A client that asked to close the connection and has sent its whole request sends nothing
    // more, except close_notify over TLS. Any other client may still send, because it does not know
    // yet that the connection closes.
    let isSilent = !head.keepsAlive && isWhole && receive.isEmpty && !transport.isReadable
    let next = isSilent ? AfterResponse.close(reason) : .linger(reason)
    enter(.writingResponse(then: next), since: worker.now, worker)
  }

  /// Continues after all gathered bytes are sent.
  func writeResponse(_ worker: Worker, then next: AfterResponse) -> Step {
    switch next {
    case .readHead:
      enter(.readingHead(.begun), since: worker.now, worker)
    case .discardBody(let reason):
      enter(.discardingBody(then: reason), since: worker.now, worker)
    case .close(let reason):
      transport.shutdownWriting()
      hasNoRest = transport.isOnItsWay
      if hasNoRest { return close(worker, reason) }
      beginLingering(worker, reason, finIsSent: true)
    case .linger(let reason):
      beginLingering(worker, reason)
    }
    return .again
  }

  // MARK: Holding

  /// Waits until an active node is published, the deadline ends, or the connection breaks. A FIN
  /// alone does not end the wait.
  func hold() -> Step { .wait }

  /// Holds the request, or answers it at once where too many are held. The deadline counts from the
  /// first hold; further attempts do not extend it.
  private func beginHold(_ head: RequestHead, heldSince: MonotonicTime?, _ worker: Worker) {
    if heldSince != nil { return }
    if worker.admission.takeHold() {
      enter(.holding(peerHasFinished: false), since: worker.now, worker)
    } else {
      answer(head, heldSince: nil, mayHold: false, worker)
    }
  }

  /// Asks the responder again for the held request, because something was published or, with
  /// `mayHold` false, because the time is over.
  func answerHeld(_ worker: Worker, mayHold: Bool) {
    guard case .holding = phase,
      case .complete(let head) = receive.withBytes({ parser.parse($0) })
    else { return worker.buffers.faults.report("a held request is incomplete") }
    guard transport.isClientTrusted(at: worker.now) else {
      refuseClient(head, worker)
      return
    }
    // While a request is held, no event reports new bytes. The connection must know about them,
    // because closing it with unread bytes would cause a reset.
    _ = transport.lookAgain()
    answer(head, heldSince: since, mayHold: mayHold, worker)
  }

  // MARK: Refusing

  /// Writes an error answer into the send buffer. The connection closes for `reason` when it is
  /// sent.
  ///
  /// - Parameter method: the request's method; nil where it is not known.
  @discardableResult
  func refuse(
    _ method: Method?, _ status: Int, _ message: StaticString, reason: CloseReason,
    _ worker: Worker
  ) -> Step {
    worker.countAnswer(status: status, method: MethodLabel(method ?? .other))
    if worker.accessLog != .off, worker.logWriter.isEnabled { logRefusal(status: status, worker) }
    let context = ResponseContext(
      keepsAlive: false, isHead: method == .head, date: worker.date)
    let responder = worker.responders[listenerIndex]
    let written: Void? = transport.write(atLeast: responder.responseBytesMax) { output in
      responder.refuse(status: status, message: message, context: context, into: &output)
    }
    guard written != nil else { return close(worker, .overflow) }
    transport.sayGoodbye()
    enter(.writingResponse(then: .linger(reason)), since: worker.now, worker)
    return .again
  }

  /// The client's certificate was valid in the handshake and is not any more: 403 (RFC 9110
  /// §15.5.4).
  @discardableResult
  private func refuseClient(_ head: RequestHead, _ worker: Worker) -> Step {
    refuse(
      head.method, 403, "the client certificate is no longer accepted",
      reason: .clientCertificate, worker)
  }

  /// The request head did not arrive in time: 408 (RFC 9110 §15.5.9).
  func refuseLateHead(_ worker: Worker) {
    refuse(
      parser.method, 408, "the request head did not arrive in time", reason: .headTimeout, worker)
  }
}
