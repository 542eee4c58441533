@testable import Discovery
import Glibc
import Redirect
import Synchronization
import Sys
import TestSupport
import Testing

@Suite("The watcher with real connections")
struct LiveTests {
  private static let first = FakeServer.Reply.consul(entry("vault-a"), index: 7)

  @Test("Blocking queries share one connection and send the token and our User-Agent")
  func follows() throws {
    let server = try FakeServer([
      Self.first, .consul(entry("vault-b"), index: 9), .consul("", index: 11),
    ])
    let fixture = try LiveFixture.consul(
      [server.authority], environment: ["CONSUL_HTTP_TOKEN": "s.secret"])
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == "vault-a:8200")
    #expect(try fixture.nextChange() == "vault-b:8200")
    #expect(try fixture.nextChange() == nil)
    fixture.watcher.stop()
    #expect(server.connections == 1)
    let heads = server.heads
    #expect(heads[0].hasPrefix("GET /v1/health/service/vault?stale HTTP/1.1\r\n"))
    #expect(heads[1].hasPrefix("GET /v1/health/service/vault?stale&index=7&wait=60000ms "))
    for head in heads {
      #expect(head.contains("\r\nX-Consul-Token: s.secret\r\n"))
      #expect(head.contains("\r\nUser-Agent: vault-redirector/1.2.3\r\n"))
      #expect(!head.lowercased().contains("accept-encoding"))
    }
    #expect(fixture.logged.lines(containing: "secret").isEmpty)
  }

  /// By name, because the arguments of a test are printed, and printing 50 MiB takes long.
  static let broken: [String: FakeServer.Reply] = [
    "reset before a response": .reset(after: []),
    "reset in the body": .reset(after: text("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n[")),
    "ended in the body": .end(after: text("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n[")),
    "ended in a chunk": .end(
      after: text("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\n[")),
    "not HTTP": .end(after: text("SSH-2.0-OpenSSH\r\n")),
    "50 MiB promised": .bytes(text("HTTP/1.1 200 OK\r\nContent-Length: 52428800\r\n\r\n[")),
    "50 MiB sent": .end(
      after: text("HTTP/1.1 200 OK\r\n\r\n") + [UInt8](repeating: 0x20, count: 50 << 20)),
    "a head of 1 MiB": .end(
      after: text("HTTP/1.1 200 OK\r\nX: ") + [UInt8](repeating: 0x61, count: 1 << 20)),
    "10,000 deep": .response(200, body: [UInt8](repeating: UInt8(ascii: "["), count: 10_000)),
    "gzip": .response(200, ["Content-Encoding: gzip"], body: [0x1f, 0x8b, 8, 0]),
    "a redirect": .response(302, ["Location: http://127.0.0.1:1/"], body: []),
    "a redirect to a file": .response(301, ["Location: file:///etc/passwd"], body: []),
    "HTML": .response(200, ["X-Consul-Index: 9"], body: text("<html>")),
    "an object": .response(200, ["X-Consul-Index: 9"], body: text("{}")),
    "500": .response(500, body: text("No cluster leader")),
    "no content": .response(204, body: []),
  ]

  private static func text(_ text: String) -> [UInt8] { Array(text.utf8) }

  @Test(
    "After a broken response the last node stays, and the next response counts",
    arguments: broken.keys.sorted())
  func survives(name: String) throws {
    let reply = try #require(Self.broken[name])
    // libcurl repeats a request once if a kept connection turns out to be closed, so the reply is
    // there twice.
    let server = try FakeServer([Self.first, reply, reply, .consul(entry("vault-b"), index: 12)])
    let fixture = try LiveFixture.consul([server.authority])
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == "vault-a:8200")
    #expect(try fixture.nextChange() == "vault-b:8200")
    fixture.watcher.stop()
    #expect(fixture.logged.lines(containing: "warning discovery_failed").count == 1)
    #expect(fixture.logged.lines(containing: "kept=http://vault-a:8200").count == 1)
    #expect(fixture.logged.lines(containing: "warning discovery_recovered").count == 1)
  }

  @Test("`stop` does not wait for an open blocking query")
  func stop() throws {
    let server = try FakeServer([Self.first])
    let fixture = try LiveFixture.consul([server.authority], wait: .seconds(600))
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == "vault-a:8200")
    try server.reached(requests: 2)
    fixture.watcher.stop()
    #expect(fixture.cell.load().node != nil)
  }

  /// Holds the discovery thread at its start until `isOpen` is set.
  private final class Gate: Sendable {
    let isReached = Atomic(false)
    let isOpen = Atomic(false)

    var found: LocalHosts {
      isReached.store(true, ordering: .releasing)
      while !isOpen.load(ordering: .acquiring) { _ = poll(nil, 0, 1) }
      return LocalHosts(names: [], failure: nil)
    }
  }

  private func held(by gate: Gate, at server: FakeServer) throws -> LiveFixture {
    let source = try ConsulSettings(
      access: try ConsulAccess(address: server.authority, environment: Environment([:])),
      rules: SelectionRules())
    return LiveFixture(
      DiscoveryConfiguration(source: .consul(source), version: "1.2.3"),
      findHosts: { gate.found })
  }

  @Test("A stuck thread is detected, and its own status applies again when it resumes")
  func hangs() throws {
    let server = try FakeServer([Self.first])
    let gate = Gate()
    let fixture = try held(by: gate, at: server)
    try fixture.watcher.start()
    for _ in 0..<DiscoveryThread.missedChecksMax { fixture.watcher.check() }
    #expect(fixture.cell.load().status.state == .starting)
    for _ in 0..<3 { fixture.watcher.check() }
    #expect(fixture.cell.load().status.state == .silent)
    #expect(try fixture.nextChange() == nil)
    gate.isOpen.store(true, ordering: .releasing)
    #expect(try fixture.nextChange() == "vault-a:8200")
    // The thread beats only in its next iteration.
    try waitUntil("a heartbeat") { fixture.watcher.check() }
    #expect(fixture.cell.load().status.state == .current)
    #expect(fixture.logged.lines(containing: "discovery_stuck").count == 1)
    #expect(fixture.logged.lines(containing: "discovery_resumed").count == 1)
    #expect(fixture.watcher.stop(within: .seconds(60)))
  }

  @Test("`stop` does not wait for a thread that hangs")
  func stopWithStuckThread() throws {
    let server = try FakeServer([Self.first])
    let gate = Gate()
    let fixture = try held(by: gate, at: server)
    try fixture.watcher.start()
    try waitUntil("the thread at the gate") { gate.isReached.load(ordering: .acquiring) }
    #expect(!fixture.watcher.stop(within: .milliseconds(1)))
    gate.isOpen.store(true, ordering: .releasing)
  }

  @Test("After a refused connection, the next address is tried")
  func nextAddress() throws {
    let server = try FakeServer([Self.first])
    let fixture = try LiveFixture.consul([FakeServer.refusing().authority, server.authority])
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == "vault-a:8200")
    fixture.watcher.stop()
  }

  @Test("A reload gives up a hanging query and queries again at once")
  func reload() throws {
    let server = try FakeServer([Self.first, .hang, .consul(entry("vault-b"), index: 8)])
    let fixture = try LiveFixture.consul([server.authority])
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == "vault-a:8200")
    try server.reached(requests: 2)
    fixture.watcher.reload()
    #expect(try fixture.nextChange() == "vault-b:8200")
    fixture.watcher.stop()
  }

  /// This machine's names, and how often they were read.
  private final class Hosts: Sendable {
    let names = Mutex<Set<String>>([])
    let reads = Atomic(0)

    var found: LocalHosts {
      reads.add(1, ordering: .relaxed)
      return LocalHosts(names: names.withLock { $0 }, failure: nil)
    }
  }

  @Test("This machine's names are read again every minute")
  func hosts() throws {
    let server = try FakeServer([], last: Self.first)
    let source = try ConsulSettings(
      access: try ConsulAccess(address: server.authority, environment: Environment([:])),
      rules: SelectionRules(), pollInterval: .milliseconds(1))
    let listener = try #require(SocketAddress(numeric: "0.0.0.0", port: 8200))
    let clock = ManualClock()
    let hosts = Hosts()
    let fixture = LiveFixture(
      DiscoveryConfiguration(
        source: .consul(source), targets: TargetGuard(listeners: [listener]), version: "1.2.3"),
      time: clock.source, findHosts: { hosts.found })
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == "vault-a:8200")
    try server.reached(requests: 2)
    #expect(hosts.reads.load(ordering: .relaxed) == 1)
    hosts.names.withLock { $0 = ["vault-a"] }
    clock.advance(by: .seconds(60))
    #expect(try fixture.nextChange() == nil)
    #expect(hosts.reads.load(ordering: .relaxed) == 2)
    fixture.watcher.stop()
  }

  @Test("The active node is found although others hang, reset or refuse")
  func probes() throws {
    let hung = try FakeServer([.hang, .hang, .hang])
    let resetting = try FakeServer([.reset(after: []), .reset(after: []), .reset(after: [])])
    let active = try FakeServer([.vault(200)])
    let addresses = try [
      hung.authority, resetting.authority, FakeServer.refusing().authority, active.authority,
    ]
    .map { try VaultAddress("http://\($0)") }
    let source = try NodeURLs(
      addresses,
      probes: ProbeSettings(
        security: OutboundSecurity(), interval: .seconds(60),
        timeout: .seconds(50)))
    let fixture = LiveFixture(DiscoveryConfiguration(source: .nodes(source), version: "1.2.3"))
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == active.authority)
    fixture.watcher.stop()
    #expect(active.heads[0].hasPrefix("GET /v1/sys/health HTTP/1.1\r\n"))
  }

  @Test("Probes use one connection to each node, even if there are many nodes")
  func keepAlive() throws {
    let nodes = try (0..<8).map { try FakeServer([], last: .vault($0 == 7 ? 200 : 429)) }
    let source = try NodeURLs(
      try nodes.map { try VaultAddress("http://\($0.authority)") },
      probes: ProbeSettings(
        security: OutboundSecurity(), interval: .milliseconds(20),
        timeout: .seconds(50)))
    let fixture = LiveFixture(DiscoveryConfiguration(source: .nodes(source), version: "1.2.3"))
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == nodes[7].authority)
    // Until the active node is found, connections are replaced after a second.
    for node in nodes { try node.reached(requests: node.heads.count + 1) }
    let connections = nodes.map(\.connections)
    for node in nodes { try node.reached(requests: node.heads.count + 6) }
    fixture.watcher.stop()
    #expect(nodes.map(\.connections) == connections)
  }

  @Test(
    "A refused or reset connection, a timeout and an invalid response are different failures"
  )
  func failures() throws {
    let closing = try FakeServer([.end(after: []), .end(after: [])])
    let resetting = try FakeServer([.reset(after: []), .reset(after: [])])
    let notHTTP = try FakeServer([.end(after: Array("SSH-2.0\r\n".utf8))])
    let hung = try FakeServer([.hang])
    let requests: [(String, UInt16, String?, OutboundFailure.Kind)] = [
      ("127.0.0.1", try FakeServer.refusing().port, nil, .refused),
      ("127.0.0.1", closing.port, nil, .reset),
      ("127.0.0.1", resetting.port, nil, .reset), ("127.0.0.1", notHTTP.port, nil, .broken),
      ("127.0.0.1", hung.port, nil, .timedOut), ("no-such-name.invalid", 1, nil, .unresolved),
      ("localhost", 1, "/no/such.sock", .refused),
      // TCP has no route to the broadcast address.
      ("255.255.255.255", 1, nil, .unreachable),
    ]
    for (host, port, socket, expected) in requests {
      let loop = TransferLoop()
      // The other cases get a long timeout, so that a slow resolver or server does not fail them.
      let timeout = Duration.seconds(expected == .timedOut ? 2 : 60)
      var request = OutboundRequest(
        usesTLS: false, host: host, port: port, path: "/", timeout: timeout,
        connectTimeout: timeout, bodyBytesMax: 100, security: OutboundSecurity())
      request.unixSocket = socket
      let result = perform(loop, request)
      guard case .failure(let failure) = result else {
        Issue.record("\(host):\(port) has responded")
        continue
      }
      #expect(failure.kind == expected, "\(failure.reason)")
    }
  }

  @Test("A Unix socket with a full backlog is named")
  func fullBacklog() throws {
    let path = Scratch.file("consul.sock")
    let listener = try ListeningSocket(binding: try #require(UnixAddress(path)), backlog: 0)
    var request = OutboundRequest(
      usesTLS: false, host: "localhost", port: 80, path: "/", timeout: .seconds(2),
      connectTimeout: .seconds(2), bodyBytesMax: 100, security: OutboundSecurity())
    request.unixSocket = path
    // Nobody accepts the first connection, so it stays in the backlog.
    _ = perform(TransferLoop(), request)
    guard case .failure(let failure) = perform(TransferLoop(), request) else {
      Issue.record("the socket has responded")
      return
    }
    #expect(failure.reason.hasPrefix("cannot connect to \(path): "))
    #expect(!failure.reason.contains("localhost"))
    _ = consume listener
  }

  @Test("A file that cannot be used is a fault on our side")
  func ownFailure() throws {
    let node = try FakeServer([.hang])
    var broken = OutboundSecurity()
    broken.credentials = .init(authorities: .file("/no/such/file"))
    let request = OutboundRequest(
      usesTLS: true, host: "127.0.0.1", port: node.port, path: "/", timeout: .seconds(60),
      connectTimeout: .seconds(60), bodyBytesMax: 100, security: broken)
    guard case .failure(let failure) = perform(TransferLoop(), request) else {
      Issue.record("the node has responded")
      return
    }
    #expect(failure.kind == .local, "\(failure.reason)")
  }

  private func perform(
    _ loop: TransferLoop, _ request: OutboundRequest
  ) -> Result<OutboundResponse, OutboundFailure>? {
    loop.start(request, for: .consul)
    for _ in 0..<1000 {
      if let first = loop.turn(timeout: .seconds(60)).finished.first { return first.result }
    }
    return nil
  }

  /// Whether nothing happens during a short loop iteration.
  private func isQuiet(_ loop: TransferLoop) -> Bool {
    let events = loop.turn(timeout: .milliseconds(1))
    return events.finished.isEmpty && events.ended.isEmpty
  }

  @Test(
    "The end of an idle connection is reported once, and nothing without connections"
  )
  func connectionEnds() throws {
    let node = try FakeServer([], last: .vault(200))
    let loop = TransferLoop()
    var request = OutboundRequest(
      usesTLS: false, host: "127.0.0.1", port: node.port, path: "/", timeout: .seconds(30),
      connectTimeout: .seconds(30), bodyBytesMax: 1000, security: OutboundSecurity())
    request.watchesConnection = true
    _ = try #require(perform(loop, request)).get()
    node.closeConnections()
    var ended: [Query] = []
    for _ in 0..<1000 where ended.isEmpty {
      let events = loop.turn(timeout: .seconds(60))
      #expect(events.finished.isEmpty)
      ended = events.ended
    }
    #expect(ended == [.consul])
    // The end is not reported again, nor is the end of a socket that libcurl has closed itself.
    #expect(isQuiet(loop))
    loop.forgetConnections()
    #expect(isQuiet(loop))
    _ = try #require(perform(loop, request)).get()
    loop.forgetConnections()
    #expect(isQuiet(loop))
    #expect(node.connections >= 2)
  }

  @Test("A new socket is noticed, and gets a user timeout")
  func newSocket() throws {
    let node = try FakeServer([], last: .vault(200))
    let loop = TransferLoop()
    var request = OutboundRequest(
      usesTLS: false, host: "127.0.0.1", port: node.port, path: "/", timeout: .seconds(30),
      connectTimeout: .seconds(30), bodyBytesMax: 1000, security: OutboundSecurity())
    request.watchesConnection = true
    for expected in [[Query.consul], []] {
      loop.start(request, for: .consul)
      var connecting = [Query]()
      var isFinished = false
      while !isFinished {
        let events = loop.turn(timeout: .seconds(60))
        connecting += events.connecting
        isFinished = !events.finished.isEmpty
      }
      #expect(connecting == expected)
    }
    let transfer = Transfer(request)
    _ = try transfer.perform().get()
    let socket = try #require(transfer.keptSocket)
    var milliseconds = UInt32(0)
    var length = socklen_t(4)
    // The kernel writes at most `length` bytes. The transfer keeps the socket open.
    _ = unsafe getsockopt(socket, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, &milliseconds, &length)
    withExtendedLifetime(transfer) { #expect(milliseconds == 15_000) }
  }

  @Test("A connection is used again until it reaches its maximum age")
  func connectionAge() throws {
    let node = try FakeServer([], last: .vault(200))
    let loop = TransferLoop()
    var request = OutboundRequest(
      usesTLS: false, host: "127.0.0.1", port: node.port, path: "/", timeout: .seconds(30),
      connectTimeout: .seconds(30), bodyBytesMax: 1000, security: OutboundSecurity())
    for _ in 0..<3 { _ = try #require(perform(loop, request)).get() }
    #expect(node.connections == 1)
    request.connectionAgeMax = .seconds(1)
    // Sends requests until the connection is a second old, but for a minute at most.
    for _ in 0..<600 where node.connections == 1 {
      _ = try #require(perform(loop, request)).get()
      _ = loop.turn(timeout: .milliseconds(100))
    }
    #expect(node.connections == 2)
  }

  @Test("Connections to nodes have a maximum age, those to Consul have none")
  func ages() throws {
    let verified = try MachineFixture.consul(rules: SelectionRules(scheme: .https), verifies: true)
    try verified.consul(consulResponse(entry("a")))
    for (query, request) in verified.due() {
      #expect((request.connectionAgeMax == nil) == (query == .consul))
    }
  }

  @Test("After a reload, nodes are probed over new connections")
  func reloadReconnects() throws {
    let node = try FakeServer([], last: .vault(200))
    let source = try NodeURLs(
      [try VaultAddress("http://\(node.authority)")],
      probes: ProbeSettings(
        security: OutboundSecurity(),
        interval: .milliseconds(20), timeout: .seconds(50)))
    // The real addresses of this machine would be new, which causes a reload. The next reload would
    // then wait two seconds.
    let fixture = LiveFixture(
      DiscoveryConfiguration(source: .nodes(source), version: "1"),
      findHosts: { LocalHosts(names: [], failure: nil) })
    try fixture.watcher.start()
    #expect(try fixture.nextChange() == node.authority)
    try node.reached(requests: 5)
    #expect(node.connections == 1)
    fixture.watcher.reload()
    try node.reached(requests: node.heads.count + 5)
    #expect(node.connections == 2)
    fixture.watcher.stop()
    #expect(fixture.cell.load().node != nil)
  }
}
