import Sys

/// Does the I/O of a `DiscoveryMachine`. `DiscoveryThread` calls it in the daemon, and
/// `discoverNodes` in the one-shot commands. It is confined to one thread, except for `loop.waker`.
///
/// The rest of this folder is the HTTP client for Consul and the nodes. An `OutboundRequest`
/// describes a GET request, and `OutboundSecurity` its TLS settings. A `Transfer` performs the
/// request with libcurl, and a `TransferLoop` runs many transfers at once.
struct Driver {
  let loop: TransferLoop
  private let resolver: Resolver
  private let time: TimeSource

  /// Calls curl_global_init(3), so create it before any other thread can do that.
  init(time: TimeSource) {
    loop = TransferLoop()
    resolver = Resolver(waking: loop.waker)
    self.time = time
  }

  func send(_ machine: DiscoveryMachine) {
    Self.readToken(for: machine, time: time)
    let now = time.now()
    for (query, request) in machine.due(now: now) { loop.start(request, for: query) }
    for query in machine.lookupsDue(now: now) { resolver.start(query) }
  }

  static func readToken(for machine: DiscoveryMachine, time: TimeSource) {
    guard let path = machine.tokenFileDue else { return }
    let token = Result { () throws(DiscoveryError) in try ConsulAccess.readToken(path) }
    machine.handle(token: token, now: time.now())
  }

  /// Waits for results, until `deadline` at most, and passes them to `machine`.
  func receive(_ machine: DiscoveryMachine, until deadline: MonotonicTime) {
    let next = min(machine.nextAt ?? deadline, deadline)
    let events = loop.turn(timeout: max(.zero, next - time.now().monotonic))
    for query in events.connecting { machine.beganConnecting(query) }
    for query in events.ended { machine.connectionEnded(query, now: time.now()) }
    for (query, result) in events.finished { machine.handle(result, of: query, now: time.now()) }
    machine.handle(resolver.takeFinished(), now: time.now())
  }
}
