import Glibc
import Sys

/// A server on a free loopback port. Each connection has a thread, so a handler may block.
final class HTTPServer {
  /// A handler that throws closes the connection.
  typealias Handler = @Sendable (Message) throws -> Message

  private let listener: ListeningSocket
  private let acceptor: NamedThread

  init(_ transport: Connection.Transport, handler: @escaping Handler) throws {
    let listener = try ListeningSocket(
      binding: SocketAddress(ipv4: 0x7F00_0001, port: 0), dualStack: false, backlog: 64)
    self.listener = listener
    acceptor = try NamedThread(named: "fake-accept") {
      var threads: [NamedThread] = []
      while HTTPServer.waitForClient(of: listener) {
        guard case .connection(let socket, _) = listener.accept() else { continue }
        // A failure closes the socket, which the client notices.
        if let thread = try? HTTPServer.serve(socket, transport, handler) { threads.append(thread) }
      }
      for thread in threads { thread.join() }
    }
  }

  /// Waits until all clients have gone: no thread may be in OpenSSL when the process exits.
  func stop() {
    listener.stop()
    acceptor.join()
  }

  var address: SocketAddress { listener.address }

  /// Returns false once the listener is stopped.
  private static func waitForClient(of listener: ListeningSocket) -> Bool {
    var event = pollfd(fd: listener.fileDescriptor, events: Int16(POLLIN), revents: 0)
    // poll(2) uses this one structure, during the call only.
    _ = unsafe poll(&event, 1, -1)
    return event.revents & Int16(POLLHUP) == 0
  }

  private static func serve(
    _ socket: consuming sending StreamSocket, _ transport: Connection.Transport,
    _ handler: @escaping Handler
  ) throws -> NamedThread {
    let connection = try Connection(socket, transport)
    return try NamedThread(named: "fake-serve") {
      do {
        while true { try connection.send(handler(connection.receive())) }
      } catch {
        connection.hangUp()
      }
    }
  }
}
