import HTTP1
import ProxyProtocol
import Serving
import Sys

/// The requests and responses of one connection: its input buffer, parser, body and hold.
///
/// Connections are kept alive by default. `FrontendLimits.Capacity.requestsPerConnection` explains
/// the trade-off.
struct HTTPExchange {
  /// A client must send this much of a body to count as making progress. Otherwise a few slow
  /// clients could avoid eviction and keep every connection slot.
  private static let bodyProgressBytes = 16 << 10

  private let transport: Transport
  private let peer: PeerInfo
  private let service: HTTPService
  private let context: ConnectionContext

  let input: ByteBuffer
  private var parser: RequestParser
  private var body = BodyDiscard.none
  private var bodyBytesSinceProgress = 0
  /// How many requests got a response.
  private(set) var requests = 0
  private var requestsLeftInSlice = 0
  /// How long the held request may wait in total.
  private(set) var holdTimeout = Timeout.zero
  /// The client has closed, or at least half-closed, its connection during a hold.
  private(set) var hasAbandonedHold = false
  private var hold = Hold()

  init(
    _ transport: Transport, _ peer: PeerInfo, _ service: HTTPService, _ context: ConnectionContext
  ) {
    self.transport = transport
    self.peer = peer
    self.service = service
    self.context = context
    let limits = context.limits.message
    input = ByteBuffer(pool: context.buffers, bytesMax: limits.headBytesMax + BufferPool.blockBytes)
    parser = RequestParser(limits: limits)
  }

  var isBodyFinished: Bool { body.isFinished }
  private var closer: Closer { Closer(transport, context) }

  mutating func beginSlice() { requestsLeftInSlice = context.limits.budget.sliceRequests }
  /// This is `mutating` so that the caller does not copy the whole structure for each request.
  mutating func endSlice() { input.returnBlock(spare: Transport.readBytesMin) }
  func dropInput() { input.removeAll() }

  // MARK: Requests

  /// Responds to every complete request in the buffer, and reads more when there is none.
  mutating func serve(_ progress: ConnectionPhase.HeadProgress) -> Step {
    let batched = ConnectionPhase.writingResponse(then: .readHead)
    var hasBatch = false
    while true {
      if !input.isEmpty {
        if requestsLeftInSlice == 0 {
          return .enter(hasBatch ? batched : .readingHead(.begun), then: .yield)
        }
        switch input.withBytes({ parser.parse($0) }) {
        case .complete(let head):
          let step = respond(to: head, heldSince: nil, mayHold: true, followsBatch: hasBatch)
          guard step.phase == batched, transport.unsentBytes < context.limits.buffers.batchBytes
          else { return step }
          hasBatch = true
          continue
        case .failed(let error):
          context.counts.badRequests.add(error)
          peer.failure = input.withBytes { bytes in
            if ProxyHeaderParser.signature(in: bytes) == .present { return .unexpectedProxyHeader }
            let isTLSHandshake = bytes[0] == 0x16
            return isTLSHandshake ? .unexpectedTLS : nil
          }
          return refuse(parser.method, error.status, error.message, reason: .badRequest)
        case .incomplete:
          break
        }
      }
      if hasBatch { return .enter(batched) }
      switch transport.read(into: input) {
      case .bytes: continue
      case .wouldBlock: return .enter(.readingHead(progressAfterRead(progress)), then: .wait)
      case .budgetSpent: return .enter(.readingHead(.begun), then: .yield)
      case .endOfStream:
        return closer.gracefully(input.isEmpty && requests == 0 ? .noData : .endOfStream)
      case .failed(let reason, let failure): return closer.afterFailure(reason, failure, of: peer)
      }
    }
  }

  /// The state of the next request head after a read has found no more bytes. A connection becomes
  /// idle only here. If it became idle right after a response, it could be evicted while its next
  /// request waits unread in the kernel.
  private func progressAfterRead(
    _ before: ConnectionPhase.HeadProgress
  ) -> ConnectionPhase.HeadProgress {
    if transport.isInRecord { return .begun }
    if requests == 0 { return input.isEmpty ? before : .begun }
    return !input.isEmpty && parser.hasBegun ? .begun : .idle
  }

  /// Writes the response into the send buffer, or holds the request.
  ///
  /// - Parameter followsBatch: responses to earlier requests are still in the send buffer.
  private mutating func respond(
    to head: RequestHead, heldSince: MonotonicTime?, mayHold: Bool, followsBatch: Bool
  ) -> Step {
    guard transport.isClientTrusted(at: context.now) else {
      return refuse(
        head.method, 403, "the client certificate is no longer accepted",
        reason: .clientCertificate, since: heldSince)
    }
    let holds = context.capacity.holds
    let canHold =
      context.now < context.drain.holdsEnd && (heldSince != nil || holds.inUse < holds.limit)
    let keepsAlive = mayKeepAlive(head, hasHoldExpired: heldSince != nil && !mayHold)
    let settings = ResponseContext(
      keepsAlive: keepsAlive, version: head.version, isHead: head.method == .head,
      date: context.date, mayHold: mayHold && canHold, isDraining: context.drain.isDraining)
    let responder = service.responder
    service.peerAwareResponder?.peer = peer.address
    let before = transport.unsentBytes
    let outcome = input.withBytes { bytes in
      transport.write(atLeast: responder.responseBytesMax + head.target.encodedCount) { output in
        responder.respond(to: head, bytes: bytes, context: settings, into: &output)
      }
    }
    var bytes = transport.unsentBytes - before
    if case .hold = outcome {
      let arrival = heldSince ?? context.now
      holdTimeout = Timeout(responder.holdTime(waited: context.now - arrival))
    }
    switch outcome {
    case nil:
      return .close(.overflow)
    case .hold where !settings.mayHold:
      context.buffers.faults.report("a responder holds a request that it must respond to")
      return .close(.internalError)
    case .hold where heldSince != nil:
      countHoldIfDue()
      return .wait
    case .hold:
      hold = Hold()
      let hasPermit = hold.acquire(from: holds, now: context.now)
      guard hasPermit else {
        return respond(to: head, heldSince: nil, mayHold: false, followsBatch: followsBatch)
      }
      countHoldIfDue()
      return .enter(.holding(isHalfClosed: false))
    case .rejected(let status, let reason):
      service.listener.reportRejection(reason, peer.client)
      record(head, status: status, locationHost: "", since: heldSince)
    case .responded(let status, let locationHost, let unsentBytes):
      bytes += unsentBytes
      record(head, status: status, locationHost: locationHost, since: heldSince)
    }
    let cost = 1 + bytes / context.limits.budget.responseBytesPerRequest
    requestsLeftInSlice = max(0, requestsLeftInSlice - cost)
    consume(head)
    let next = afterResponse(to: head, keepsAlive: settings.keepsAlive)
    // Delay the response (cork the socket) while the body arrives, because many clients abandon the
    // connection if a response comes before they have sent the whole request. Skip this if it would
    // also delay responses to earlier requests.
    if case .discardBody = next, !followsBatch { transport.cork() }
    return .enter(.writingResponse(then: next))
  }

  private mutating func record(
    _ head: RequestHead, status: Int, locationHost: String, since start: MonotonicTime?
  ) {
    requests += 1
    input.withBytes { bytes in
      context.countResponse(status: status, method: MethodLabel(head, bytes))
      let isHealthCheck =
        locationHost.isEmpty && service.responder.isHealthPath(head.target, in: bytes)
      if isHealthCheck { context.capacity.rates.noteHealthCheck(by: peer.client, now: context.now) }
      if status == 503, !isHealthCheck, !hasAbandonedHold { service.responder.countRefusal() }
      if !isHealthCheck || service.listener.name != .public {
        context.outcomes.add(requests == 1 ? .served : .servedAgain)
      }
      guard context.accessLog.isEnabled else { return }
      context.accessLog.write(
        head, bytes, status: status, locationHost: locationHost, since: start ?? context.now, peer,
        transport)
    }
  }

  private func mayKeepAlive(_ head: RequestHead, hasHoldExpired: Bool) -> Bool {
    // `Expect: 100-continue` ends the connection, because after a final response the server cannot
    // tell whether a body or the next request follows (RFC 9110 §10.1.1).
    guard head.keepsAlive, !head.expectsContinue, !isBodyTooLarge(head) else { return false }
    let requestsMax = context.limits.capacity.requestsPerConnection
    if requestsMax > 0, requests + 1 >= requestsMax { return false }
    // Close after an expired hold. The client's retry then needs a new connection, which the load
    // balancer may send to a redirector that knows the active node. Known limit: a Classic ELB
    // serves nobody while all redirectors are unhealthy, so the client then cannot reconnect.
    if hasHoldExpired { return hasMore(after: head) }
    guard context.drain.closesConnections, !hasMore(after: head) else { return true }
    return !context.drain.closesAfterResponse(
      peer.token, isCongested: context.isCongested, now: context.now)
  }

  /// Whether a pipelined request follows this one, and must be served before the connection closes.
  ///
  /// False while this request's body is unfinished. A request after that body is then not served,
  /// but its client may send it again (RFC 9112 §9.3.2).
  private func hasMore(after head: RequestHead) -> Bool {
    var body = BodyDiscard(head.framing, limits: context.limits)
    let rest = input.count - head.headBytes
    let discarded = input.withBytes { body.discard($0.extracting(last: rest)) }
    guard case .finished(let used) = discarded else { return false }
    return rest > used || transport.checkReadable()
  }

  private func afterResponse(
    to head: RequestHead, keepsAlive: Bool
  ) -> ConnectionPhase.AfterResponse {
    if keepsAlive { return body.isFinished ? .readHead : .discardBody(then: nil) }
    let isTooLarge = isBodyTooLarge(head)
    var reason: CloseReason = context.drain.closesConnections ? .drained : .responded
    if isTooLarge { reason = .bodyTooLarge }
    // Read the rest of the body before closing: many clients read the response only after they have
    // sent the whole body.
    if !body.isFinished, !isTooLarge, !head.expectsContinue { return .discardBody(then: reason) }
    transport.queueCloseNotify()
    // Skip lingering only if the client asked to close. Any other client may still send a request.
    let isDone = !head.keepsAlive && body.isFinished && input.isEmpty && !transport.isReadable
    return isDone ? .close(reason) : .linger(reason)
  }

  // MARK: Bodies

  private func isBodyTooLarge(_ head: RequestHead) -> Bool {
    if case .length(let bytes) = head.framing { bytes > context.limits.bodyBytesMax } else { false }
  }

  /// Removes the head from the buffer, and what has arrived of its body.
  private mutating func consume(_ head: RequestHead) {
    input.consume(head.headBytes)
    if case .none = head.framing { return }
    body = BodyDiscard(head.framing, limits: context.limits)
    if input.isEmpty { return }
    switch input.withBytes({ body.discard($0) }) {
    case .needsMore(let used), .finished(let used): input.consume(used)
    // Leave the bad body in the buffer. `discardBody` reads it again after the response, and
    // handles the error then.
    case .tooLarge, .malformed: break
    }
  }

  /// - Parameter reason: why the connection closes after the body; nil if a request may follow.
  mutating func discardBody(then reason: CloseReason?, progress: inout MonotonicTime) -> Step {
    while true {
      if !input.isEmpty {
        switch input.withBytes({ body.discard($0) }) {
        case .needsMore(let used):
          input.consume(used)
          bodyBytesSinceProgress += used
          if bodyBytesSinceProgress >= Self.bodyProgressBytes {
            bodyBytesSinceProgress = 0
            progress = context.now
          }
        case .finished(let used):
          input.consume(used)
          transport.uncork()
          return reason.map(Step.linger) ?? .enter(.readingHead(.begun))
        case .tooLarge:
          return .linger(.bodyTooLarge)
        case .malformed(let error):
          context.counts.badRequests.add(error)
          // Send no error, because the request has already had its response.
          return .linger(.badRequest)
        }
      }
      switch transport.read(into: input) {
      case .bytes: continue
      case .wouldBlock: return .wait
      case .budgetSpent: return .yield
      case .endOfStream: return closer.gracefully(.endOfStream)
      case .failed(let reason, let failure): return closer.afterFailure(reason, failure, of: peer)
      }
    }
  }

  // MARK: Holds

  /// Parses the held request again, which has stayed in the buffer, and responds or keeps holding.
  mutating func retryHeld(since: MonotonicTime, mayHold: Bool) -> Step {
    guard case .complete(let head) = input.withBytes({ parser.parse($0) }) else {
      context.buffers.faults.report("a held request is incomplete")
      return .close(.internalError)
    }
    // Update `isReadable`, because no event reports input during a hold. With a stale value,
    // `afterResponse` could close without lingering, and the unread input would cause a reset.
    _ = transport.checkReadable()
    return respond(to: head, heldSince: since, mayHold: mayHold, followsBatch: false)
  }

  private mutating func countHoldIfDue() {
    guard service.responder.isHoldCounted else { return }
    let isNew = hold.beginCounting()
    if isNew { context.counts.events.add(.hold) }
  }

  /// Records that the client has left during a hold. A half-close counts too, because the server
  /// cannot tell it from a close without sending something.
  mutating func abandonHold() {
    if hasAbandonedHold { return }
    hasAbandonedHold = true
    guard let waited = hold.countedWait(at: context.now) else { return }
    service.responder.countHold(waited: waited, isAbandoned: true)
  }

  mutating func endHold() {
    if let waited = hold.countedWait(at: context.now) {
      context.counts.holdDurations.add(waited)
      if !hasAbandonedHold { service.responder.countHold(waited: waited, isAbandoned: false) }
    }
    hold.release(to: context.capacity.holds)
  }

  // MARK: Rejections

  func refuseLateHead() -> Step {
    refuse(parser.method, 408, "the request head did not arrive in time", reason: .headTimeout)
  }

  func refusePlainHTTP() -> Step {
    refuse(
      nil, 400, "a plain HTTP request was sent to an HTTPS port: use https://",
      reason: .handshakeFailed)
  }

  /// Writes an error response, after which the connection closes for `reason`.
  private func refuse(
    _ method: Method?, _ status: Int, _ message: StaticString, reason: CloseReason,
    since start: MonotonicTime? = nil
  ) -> Step {
    context.countResponse(status: status, method: MethodLabel(method ?? .other))
    if context.accessLog.isEnabled {
      context.accessLog.writeRejection(status: status, since: start ?? context.now, peer, transport)
    }
    let settings = ResponseContext(keepsAlive: false, isHead: method == .head, date: context.date)
    let responder = service.responder
    let written: Void? = transport.write(atLeast: responder.responseBytesMax) { output in
      responder.refuse(status: status, message: message, context: settings, into: &output)
    }
    guard written != nil else { return .close(.overflow) }
    transport.queueCloseNotify()
    return .enter(.writingResponse(then: .linger(reason)))
  }
}
