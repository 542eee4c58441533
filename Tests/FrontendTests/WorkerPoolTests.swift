import Glibc
import HTTP1
import Sys
import Telemetry
import Testing

@testable import Frontend
@testable import Serving

struct WorkerPoolTests {
  @Test func aWorkerThatCannotStartReportsWhy() throws {
    let listener = try listener(.public)
    let ended = try Wakeup()
    // The second listener has the same socket, which a poller refuses.
    let pool = try pool([listener, listener])
    #expect(pool.groups[0].error == nil)
    try pool.start(ended: ended)
    pool.groups[0].join()
    #expect(pool.groups[0].hasEnded)
    #expect(pool.groups[0].error?.code == EEXIST)
  }

  private func pool(_ listeners: [Listener]) throws -> WorkerPool {
    try WorkerPool(
      FrontendConfiguration(
        listeners: listeners, workers: 2, limits: FrontendLimits(), accessLog: .off, log: .silent,
        logWriter: LogWriter(descriptor: 2, style: .plain)), lifecycle: Lifecycle(log: .silent))
  }

  private func listener(_ name: Listener.Name) throws -> Listener {
    let socket = try ListeningSocket(
      binding: SocketAddress(ipv4: 0x7F00_0001, port: 0), dualStack: false, backlog: 1)
    return Listener(name: name, socket: socket, security: .plain) { UnusedResponder() }
  }

  @Test func eachWorkerReportsItsBusyRatio() throws {
    let pool = try pool([listener(.public)])
    try pool.start(ended: Wakeup())
    let group = pool.groups[0]
    let families = pool.groups.metrics
    group.lifecycle.enter(.forceClosing)
    group.wake()
    group.join()
    let busy = try #require(families.first { $0.name == "event_loop_busy_ratio" }).samples
    #expect(busy.map { $0.labels[0].value } == ["worker-0", "worker-1"])
    #expect(busy.allSatisfy { (0...1).contains($0.value) })
  }

  @Test func adminAndHealthHaveTheirOwnWorkerAndSlots() throws {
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
    #expect(clients.workers == 4)
    #expect(clients.limits.capacity.connections == 5)
    #expect(clients.part(.health) == nil)

    let health = try #require(all.part(.health))
    #expect(health.listeners.map(\.name) == [.health])
    #expect(health.workers == 1)
    #expect(health.limits.capacity.connections == 3)
    #expect(health.limits.capacity.connectionsPerClient == 0)
  }
}

private final class UnusedResponder: Responder {
  func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome { .hold }

  func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) {}
}
