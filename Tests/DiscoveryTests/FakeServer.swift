@testable import Discovery
import Glibc
import Synchronization
import Sys
import TestSupport

/// A server on the loopback interface that responds to each request with the next of its replies. It
/// can fail in all the ways that Consul and Vault can.
///
/// When the replies run out, every further request gets `last`.
final class FakeServer: Sendable {
  enum Reply: Sendable {
    case bytes([UInt8])
    /// These bytes, then a reset.
    case reset(after: [UInt8])
    /// These bytes, then the end of the stream.
    case end(after: [UInt8])
    /// Nothing, until the client closes the connection.
    case hang
  }

  private struct State {
    var replies: [Reply]
    var heads: [String] = []
    var connections = 0
    /// The descriptors of the open connections.
    var open: Set<Int32> = []
  }

  let port: UInt16
  private let listener: Int32
  private let last: Reply
  private let state: Mutex<State>

  /// - Parameter last: the reply to every further request.
  init(_ replies: [Reply], last: Reply = .hang, listens: Bool = true) throws {
    self.last = last
    state = Mutex(State(replies: replies))
    listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    let descriptor = listener
    // `address` is a sockaddr_in of `length` bytes, as all three calls expect.
    let isBound = unsafe withUnsafeMutablePointer(to: &address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { plain in
        guard unsafe bind(descriptor, plain, length) == 0 else { return false }
        if listens, listen(descriptor, 16) != 0 { return false }
        return unsafe getsockname(descriptor, plain, &length) == 0
      }
    }
    precondition(isBound, "cannot listen on the loopback interface")
    port = UInt16(bigEndian: address.sin_port)
    // The thread ends with the process, or when the listener is closed.
    Self.detach { [self] in accept() }
  }

  /// Reserves a port that refuses connections.
  static func refusing() throws -> FakeServer { try FakeServer([], listens: false) }

  var authority: String { "127.0.0.1:\(port)" }

  /// The heads of all requests so far.
  var heads: [String] { state.withLock { $0.heads } }

  /// How many connections were accepted so far.
  var connections: Int { state.withLock { $0.connections } }

  /// Waits until this many requests have arrived in total.
  func reached(requests count: Int) throws {
    try waitUntil("request \(count)") { heads.count >= count }
  }

  /// Ends every connection, as a process does when it stops.
  func closeConnections() {
    state.withLock { state in
      for connection in state.open { shutdown(connection, Int32(SHUT_RDWR)) }
    }
  }

  func add(_ reply: Reply) { state.withLock { $0.replies.append(reply) } }

  private func accept() {
    while true {
      let connection = Glibc.accept(listener, nil, nil)
      guard connection >= 0 else { return }
      Self.detach { [self] in serve(connection) }
    }
  }

  private func serve(_ connection: Int32) {
    state.withLock { state in
      state.connections += 1
      state.open.insert(connection)
    }
    defer {
      // Removes the descriptor first, because its number may be used again as soon as it is closed.
      _ = state.withLock { $0.open.remove(connection) }
      close(connection)
    }
    while let head = readHead(connection) {
      let reply: Reply = state.withLock { state in
        state.heads.append(head)
        return state.replies.isEmpty ? last : state.replies.removeFirst()
      }
      switch reply {
      case .bytes(let bytes): send(bytes, to: connection)
      case .end(let bytes):
        send(bytes, to: connection)
        return
      case .reset(let bytes):
        send(bytes, to: connection)
        var abort = linger(l_onoff: 1, l_linger: 0)
        // setsockopt(2) reads the structure during the call only, and the size is correct.
        _ = unsafe setsockopt(
          connection, SOL_SOCKET, SO_LINGER, &abort, socklen_t(MemoryLayout<linger>.size))
        return
      case .hang:
        _ = readHead(connection)
        return
      }
    }
  }

  private func send(_ bytes: [UInt8], to connection: Int32) {
    var sent = 0
    while sent < bytes.count {
      // send(2) reads at most the rest of `bytes`.
      let count = unsafe bytes.withUnsafeBytes { buffer in
        unsafe Glibc.send(
          connection, buffer.baseAddress.map { unsafe $0 + sent }, bytes.count - sent,
          Int32(MSG_NOSIGNAL))
      }
      guard count > 0 else { return }
      sent += count
    }
  }

  /// The next request head; nil if the client has closed the connection.
  private func readHead(_ connection: Int32) -> String? {
    var head: [UInt8] = []
    var byte: UInt8 = 0
    while !head.suffix(4).elementsEqual([13, 10, 13, 10]) {
      // read(2) writes one byte.
      guard unsafe read(connection, &byte, 1) == 1 else { return nil }
      head.append(byte)
    }
    return String(decoding: head, as: UTF8.self)
  }

  private static func detach(_ body: @escaping @Sendable () -> Void) {
    let reference = unsafe Unmanaged.passRetained(Body(body))
    var thread = pthread_t()
    // The new thread takes over the reference.
    let code = unsafe pthread_create(
      &thread, nil,
      { pointer in
        guard let pointer = unsafe pointer else { return nil }
        unsafe Unmanaged<Body>.fromOpaque(pointer).takeRetainedValue().run()
        return nil
      }, reference.toOpaque())
    precondition(code == 0, "cannot start a thread")
    pthread_detach(thread)
  }

  private final class Body {
    let run: @Sendable () -> Void
    init(_ run: @escaping @Sendable () -> Void) { self.run = run }
  }
}

extension FakeServer.Reply {
  /// A complete response.
  static func response(
    _ status: Int, _ fields: [String] = [], body: some Sequence<UInt8>
  ) -> FakeServer.Reply {
    let body = Array(body)
    let head =
      ["HTTP/1.1 \(status) Status", "Content-Length: \(body.count)"] + fields + ["", ""]
    return .bytes(Array(head.joined(separator: "\r\n").utf8) + body)
  }

  /// Vault's response to a health request with this status.
  static func vault(_ status: Int) -> FakeServer.Reply {
    .response(status, body: vaultResponse(status).body)
  }

  /// Consul's response with these entries.
  static func consul(_ entries: String, index: Int) -> FakeServer.Reply {
    response(200, ["X-Consul-Index: \(index)"], body: "[\(entries)]".utf8)
  }
}
