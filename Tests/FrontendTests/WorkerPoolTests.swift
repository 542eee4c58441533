import Glibc
import HTTP1
import Sys
import Telemetry
import Testing

@testable import Frontend

struct WorkerPoolTests {
  @Test func aWorkerThatCannotStartEndsThemAll() throws {
    let socket = try ListeningSocket(
      binding: SocketAddress(ipv4: 0x7F00_0001, port: 0), dualStack: false, backlog: 1)
    let listener = Listener(name: .public, socket: socket, security: .plain) { Mute() }
    let writer = try LogWriter(descriptor: 2, style: .plain)
    // The second listener has the same socket, which a poller refuses.
    let pool = try WorkerPool(
      FrontendConfiguration(
        listeners: [listener, listener], workers: 2, limits: FrontendLimits(), accessLog: .off,
        log: .lines(writer, level: .critical), logWriter: writer))
    #expect(pool.startFailure == nil)
    try pool.start()
    let poller = try Poller()
    try poller.add(pool.finished.fileDescriptor, .read, token: 1)
    #expect(try poller.wait(milliseconds: 60_000) == 1)
    pool.join()
    #expect(pool.startFailure?.code == EEXIST)
  }

  private func listener(_ name: Listener.Name) throws -> Listener {
    let socket = try ListeningSocket(
      binding: SocketAddress(ipv4: 0x7F00_0001, port: 0), dualStack: false, backlog: 1)
    return Listener(name: name, socket: socket, security: .plain) { Mute() }
  }

  @Test func eachWorkerTellsHowBusyItIs() throws {
    let pool = try WorkerPool(
      FrontendConfiguration(
        listeners: [listener(.public)], workers: 2, limits: FrontendLimits(), accessLog: .off,
        log: .silent, logWriter: LogWriter(descriptor: 2, style: .plain)))
    try pool.start()
    let families = pool.metrics()
    pool.stop()
    pool.join()
    let busy = try #require(families.first { $0.name == "event_loop_busy_ratio" }).samples
    #expect(busy.map { $0.labels[0].value } == ["worker-0", "worker-1"])
    #expect(busy.allSatisfy { (0...1).contains($0.value) })
  }

  @Test func operatorsAndHealthChecksHaveTheirOwnWorkerAndPlaces() throws {
    var limits = FrontendLimits()
    limits.capacity.connections = 5
    limits.capacity.reservedConnections = 3
    limits.capacity.connectionsPerClient = 1
    let writer = try LogWriter(descriptor: 2, style: .plain)
    let all = FrontendConfiguration(
      listeners: try [.health, .public, .admin].map(listener), workers: 4, limits: limits,
      accessLog: .off, log: .lines(writer, level: .critical), logWriter: writer)
    let clients = try #require(all.part(.public))
    #expect(clients.listeners.map(\.name) == [.public])
    #expect(clients.workers == 4 && clients.limits.capacity.connections == 5)
    #expect(clients.part(.health) == nil)

    let apart = try #require(all.part(.health))
    #expect(apart.listeners.map(\.name) == [.health] && apart.workers == 1)
    #expect(apart.limits.capacity.connections == 3)
    #expect(apart.limits.capacity.connectionsPerClient == 0)
  }
}

/// A responder that is never used.
private final class Mute: Responder {
  func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome { .hold }

  func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) {}
}
