import Glibc
import HTTP1
import ProxyProtocol
import Sys
import Telemetry
import Testing

@testable import Frontend
@testable import Serving

/// A worker with one listener, by default for plain HTTP, and its clients. The test runs its loop.
final class WorkerFixture {
  /// 127.0.0.3: other tests connect again and again to a port of 127.0.0.1 that was closed, and the
  /// kernel may have given it to this one since.
  private static let address: UInt32 = 0x7F00_0003

  let worker: Worker
  let writer: LogWriter
  let listener: ListeningSocket
  let group: WorkerGroup
  let lifecycle = Lifecycle(log: .silent)
  var state: FrontendState { group.state }
  let responder: any Responder
  var control: LoopControl { group.loops.controls[0] }

  /// - Parameters:
  ///   - faults: must not trap if the test checks what happens after a fault.
  ///   - workers: the configured number. Only the first worker is created.
  init(
    faults: Faults = Faults(), time: TimeSource = .system, security: Listener.Security = .plain,
    proxyProtocol: ProxyPolicy = .off, workers: Int = 1,
    change: (inout FrontendLimits) -> Void = { _ in },
    makeResponder: @escaping @Sendable () -> any Responder
  ) throws {
    writer = try LogWriter(descriptor: STDERR_FILENO, style: .plain)
    listener = try ListeningSocket(
      binding: SocketAddress(ipv4: Self.address, port: 0), dualStack: false, backlog: 64)
    var limits = FrontendLimits()
    change(&limits)
    // The worker runs on the thread of the test.
    nonisolated(unsafe) let responder = makeResponder()
    self.responder = unsafe responder
    let configuration = FrontendConfiguration(
      listeners: [
        Listener(
          name: .public, socket: listener, security: security, proxyProtocol: proxyProtocol,
          makeResponder: { unsafe responder })
      ],
      workers: workers, limits: limits, accessLog: .off,
      log: .lines(writer, level: .error), logWriter: writer)
    group = try WorkerGroup(configuration, FrontendState(lifecycle))
    worker = try Worker(group, index: 0, time: time, faults: faults)
  }

  /// The stage of a stop that begins now.
  var stopping: Lifecycle.Stage {
    let timeout = Duration.nanoseconds(worker.context.limits.timeouts.shutdown.nanoseconds)
    return .stopping(StopSchedule(start: worker.now, timeout: timeout))
  }

  /// Connects a client, from any address of the loopback interface.
  func connect(from source: UInt32 = 0x7F00_0001) throws -> FileDescriptor {
    let client = FileDescriptor(owning: socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0))
    // The pointers are valid during the calls.
    let bindResult = unsafe withAddress(source, port: 0) { unsafe bind(client.rawValue, $0, $1) }
    let connectResult = unsafe withAddress(Self.address, port: listener.address.port) {
      unsafe Glibc.connect(client.rawValue, $0, $1)
    }
    try #require(bindResult == 0 && connectResult == 0)
    return client
  }

  private func withAddress(
    _ address: UInt32, port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Int32
  ) -> Int32 {
    var general = sockaddr_in()
    general.sin_family = sa_family_t(AF_INET)
    general.sin_port = port.bigEndian
    general.sin_addr.s_addr = address.bigEndian
    // For AF_INET, bind(2) and connect(2) take a sockaddr_in.
    return unsafe withUnsafePointer(to: &general) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        unsafe body($0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
  }

  /// Sends a request and runs the loop until a response or the end of the stream arrives.
  func send(_ client: borrowing FileDescriptor, _ path: String) throws -> String {
    let request = Array("GET \(path) HTTP/1.1\r\nHost: a\r\n\r\n".utf8)
    // The array is readable during the call.
    try #require(unsafe Glibc.send(client.rawValue, request, request.count, 0) == request.count)
    var response = [UInt8](repeating: 0, count: 65_536)
    while true {
      try worker.iterate(waiting: 0)
      // recv(2) writes at most as many bytes as the array has.
      let count = unsafe recv(client.rawValue, &response, response.count, Int32(MSG_DONTWAIT))
      if count >= 0 { return String(decoding: response[..<count], as: UTF8.self) }
      if errno == ECONNRESET { return "" }
      try #require(errno == EAGAIN)
    }
  }

  func closed(_ reason: CloseReason) -> UInt64 {
    worker.context.counts.closed[reason]
  }

  var internalErrors: UInt64 { worker.context.counts.events[.internalError] }
}

/// Serves `/ok` correctly, and breaks the rules for responders with every other request.
final class MisbehavingResponder: Responder {
  let responseBytesMax = 256

  func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome {
    let path = bytes.extracting(head.target.range)
    if path.count == "/ok".utf8.count {
      output.append("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
      return .responded(status: 200)
    }
    if path.count == "/hold".utf8.count { return .hold }
    while !output.isFull { output.append(UInt8(ascii: "x")) }
    return .responded(status: 200)
  }

  func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) {
    output.append(Response(status: status, body: []), server: Span(), context: context)
  }
}
