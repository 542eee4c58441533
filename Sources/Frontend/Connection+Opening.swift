import ProxyProtocol
import Sys
import TLS

// Before the first request: readingProxyHeader, handshaking.

/// What a connection knows from its PROXY header.
struct ProxyState {
  /// The client that the header names; nil without a header, or where it names none (LOCAL,
  /// UNKNOWN).
  var client: SocketAddress?
  var vpcEndpointID: String?
  /// The peer has shut down its sending side, so the rest of an incomplete header will not come.
  var peerHasFinished = false
}

extension Connection {
  /// The peer has shut down its sending side. The rest of an incomplete PROXY header will not come,
  /// and no handshake can be completed. A held request keeps waiting, because its answer can still
  /// be sent. But most such clients have left, so they get at most a quarter of the holds.
  func peerFinished(on worker: Worker) {
    proxy.peerHasFinished = true
    switch phase {
    case .holding(peerHasFinished: false):
      enter(.holding(peerHasFinished: true), since: since, worker)
      if worker.connections.count(.left) > worker.admission.holdsForLeftOfEachWorker {
        answerHeld(worker, mayHold: false)
      }
    case .handshaking(.waiting):
      // Health checks often connect and close. No handshake waited for them.
      let reason: CloseReason = isKeptWaiting(by: worker) ? .abandonedHandshake : .endOfStream
      close(worker, transport.hasUnreadBytes ? reason : reasonForSilence)
    default: break
    }
  }

  /// Whether the worker may be why a client leaves before its handshake. Scanners leave at once.
  func isKeptWaiting(by worker: Worker) -> Bool {
    if worker.keepsClientsWaiting || worker.acceptor.isBehind(worker) { return true }
    return phase.isWaitingForTurn && worker.now - lastProgress > worker.limits.handshakeDelayTarget
  }

  /// Reads exactly the PROXY header from the socket, and no byte after it.
  func readProxyHeader(_ worker: Worker) -> Step {
    let listener = worker.listeners[listenerIndex]
    guard let parser = listener.proxyProtocol.parser else {
      worker.buffers.faults.report("a PROXY header is read where none is expected")
      return .wait
    }
    let (result, parsed) = transport.readProxyHeader(parser)
    guard let parsed else {
      return switch result {
      case .endOfStream: close(worker, .noData)
      case .failed: close(worker, .reset)
      case .bytes, .wouldBlock, .budgetSpent: .wait
      }
    }
    switch parsed {
    case .incomplete:
      return proxy.peerHasFinished ? close(worker, .endOfStream) : .wait
    case .complete(let header, _):
      worker.control.counts.proxyHeaders.add(ProxyHeaderKind(header))
      proxy.client = header.source
      proxy.vpcEndpointID = header.vpcEndpointID
      guard worker.admit(self) else { return close(worker, .addressLimit) }
      enter(listener.isTLS ? .handshaking(.due) : .readingHead(.due), since: worker.now, worker)
      return .again
    case .failed(let error):
      worker.control.counts.proxyErrors.add(error)
      worker.connectionLog.refused(error, from: peer, now: worker.now)
      return close(worker, .proxyHeader)
    }
  }

  /// Lets the handshake wait for its turn when the client's first message is there.
  func queueHandshake(_ worker: Worker) -> Step {
    guard transport.isReadable else { return .wait }
    if !isHandshakeCounted {
      isHandshakeCounted = worker.admission.handshakes.take(client)
      if !isHandshakeCounted { return close(worker, .addressLimit) }
    }
    // Each part makes it the newest again, and takes a turn from others.
    if helloPartsLeft > 0 { helloPartsLeft -= 1 } else { demand = .extreme }
    worker.handshakes.gate.count(demand) { $0.arrivals += 1 }
    lastProgress = worker.now
    if worker.handshakes.sortsByResumption, transport.offersSession { standing = .resuming }
    enter(.handshaking(.waiting), since: since, worker)
    return .queue
  }

  /// Waits for the turn of the handshake in later turns of the loop.
  func waitForTurn(on worker: Worker) {
    if case .handshaking(.waiting) = phase { advance(on: worker) }
  }

  /// Begins the handshake, because its turn has come.
  func beginHandshake(on worker: Worker) {
    let waited = .nanoseconds(waitedForTurns.nanoseconds) + (worker.now - lastProgress)
    waitedForTurns = min(Timeout(waited), worker.limits.turnTimeout)
    enter(.handshaking(.begun), since: since, worker)
    advance(on: worker)
  }

  /// Continues the TLS handshake with the bytes that have arrived.
  func handshake(_ worker: Worker) -> Step {
    if !transport.hasSession, !beginSession(worker) { return close(worker, .handshakeFailed) }
    switch worker.stepHandshake(of: self) {
    case .done:
      noteHandshake(worker)
      enter(.readingHead(.due), since: worker.now, worker)
      // The first request may have arrived with the client's last handshake message. Its answer
      // then leaves together with the session tickets.
      return transport.isReadable ? readHead(worker) : .again
    case .wantsRead:
      putOffSince = nil
      // The costly part is still to come: only a part of the first message has arrived, or the
      // client must send another one (HelloRetryRequest, RFC 8446 §4.1.4).
      if !transport.hasAnsweredHello { awaitRestOfHello(worker) }
      return .wait
    case .budgetSpent:
      // Those that are put off keep others of their demand from beginning.
      let since = putOffSince ?? worker.now
      putOffSince = since
      return worker.now - since < worker.limits.firstRequestTime ? .yield : close(worker, .overload)
    case .closed:
      return close(worker, reasonForSilence)
    case .failed(let failure):
      noteFailedHandshake(failure, worker)
      return failHandshake(failure, worker)
    }
  }

  /// The close reason if the client ends the connection where the server needs its next message.
  private var reasonForSilence: CloseReason { transport.hasReceived ? .endOfStream : .noData }

  func noteHandshake(_ worker: Worker) {
    endHandshake(on: worker)
    guard let version = transport.tlsVersion else { return }
    worker.control.counts.handshakes.add(HandshakeKind(version, isResumed: transport.isResumed))
    if let group = transport.group { worker.control.counts.keyExchanges.add(group) }
    worker.control.counts.handshakeDurations.add(worker.now - since)
  }

  /// The handshake counts no more for the client.
  func endHandshake(on worker: Worker) {
    if isHandshakeCounted { worker.admission.handshakes.giveBack(client) }
    isHandshakeCounted = false
  }

  func noteFailedHandshake(_ failure: TLSFailure, _ worker: Worker) {
    endHandshake(on: worker)
    worker.control.counts.handshakeFailures.add(failure.reason)
    worker.connectionLog.failed(failure, self)
  }

  private func beginSession(_ worker: Worker) -> Bool {
    // No worker keeps a copy: a replaced private key would stay in memory until the next handshake.
    guard case .tls(let contexts) = worker.listeners[listenerIndex].security else { return false }
    let context = contexts.load()
    do {
      try transport.beginSession(context, now: worker.now)
      return true
    } catch {
      worker.log.error(
        .connectionFailed, "cannot create a TLS session; the connection was closed",
        metadata: ["reason": "\(error)"])
      return false
    }
  }

  /// Tells the client why the handshake failed: by a TLS alert, or by a plain 400 where the client
  /// speaks plain HTTP.
  private func failHandshake(_ failure: TLSFailure, _ worker: Worker) -> Step {
    switch failure.reason {
    case .connectionReset:
      return close(worker, .reset)
    case .httpRequest:
      transport.fallBackToPlain()
      return refuse(
        nil, 400, "a plain HTTP request was sent to an HTTPS port: use https://",
        reason: .handshakeFailed, worker)
    default:
      if transport.unsentBytes == 0 { return close(worker, .handshakeFailed) }
      beginLingering(worker, .handshakeFailed)
      return .again
    }
  }
}
