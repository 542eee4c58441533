import TestSupport
import Glibc
import Sys
import TLS

/// Serves one connection after the other on the calling thread, as a worker does. The client is a
/// separate process.
final class LoopbackServer {
  /// The result of one connection.
  struct Outcome {
    /// `.done`, or how the handshake failed.
    var handshake = TLSProgress.wantsRead
    var received: [UInt8] = []
    /// How reading ended; nil if the handshake failed.
    var end: TLSProgress?
    var version: TLSVersion?
    var isResumed = false
    var clientSubject: String?
    /// Whether a read left bytes of a record for the next one.
    var hadPendingBytes = false
    /// How often a step had to wait, so that a test can check that it did.
    var waits = 0
    /// How often a step stopped because its budget was spent.
    var yields = 0
    var sent = 0
    /// How many of these bytes belong to the handshake. Its length varies, because signatures and
    /// tickets do.
    var sentByHandshake = 0

    /// The handshake is complete.
    var isOpen: Bool { if case .done = handshake { true } else { false } }

    var failure: TLSFailure? {
      if case .failed(let failure) = end ?? handshake { failure } else { nil }
    }
  }

  private let listener: Int32
  let port: UInt16
  private let pool = BufferPool(faults: Faults())
  private lazy var output = ByteBuffer(pool: pool, bytesMax: outputBytesMax)

  /// How many bytes may wait to be sent.
  var outputBytesMax = 1 << 20
  /// How many bytes a session may read from its socket before it yields.
  var readBudgetBytes = 1 << 20

  /// If set, another connection with this context is served between a response and the next read.
  /// It closes when that read has to wait.
  var interleavedContext: TLSContext?
  private(set) var interleaved: Outcome?
  /// If true, the session receives one byte at a time, however much the client sends at once.
  var readsByteByByte = false
  private var interleavedDescriptor: Int32?

  init() throws {
    let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue) | O_CLOEXEC, 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    // These tests have an address of their own. Others connect again and again to a port that was
    // closed, and the kernel may have given it to us since.
    address.sin_addr.s_addr = UInt32(0x7F00_0002).bigEndian
    var length = socklen_t(MemoryLayout<sockaddr_in>.size)
    // For AF_INET, bind(2) and getsockname(2) use a sockaddr_in.
    let isBound = unsafe withUnsafeMutablePointer(to: &address) { pointer in
      unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { general in
        unsafe bind(listener, general, length) == 0 && listen(listener, 16) == 0
          && getsockname(listener, general, &length) == 0
      }
    }
    if !isBound { throw Subprocess.Failed(description: "cannot listen: \(errno)") }
    self.listener = listener
    port = UInt16(bigEndian: address.sin_port)
  }

  deinit { close(listener) }

  /// Starts a client and serves its connections, each with the context that `context` returns for
  /// its number.
  ///
  /// - Returns: the outcome of each connection, and the client's exit status and output.
  func serve(
    connections: Int = 1, response: [UInt8] = Array("hello\n".utf8), client: [String],
    input: String = "", context: (Int) throws -> TLSContext
  ) throws -> (outcomes: [Outcome], status: Int32, output: String) {
    let process = try Subprocess(client, input: input)
    var outcomes: [Outcome] = []
    for number in 0..<connections {
      let descriptor = try nextConnection()
      defer { close(descriptor) }
      let outcome = try serve(try context(number), descriptor, response)
      if outcome.failure != nil { try linger(descriptor) }
      outcomes.append(outcome)
    }
    let (status, text) = try process.wait()
    return (outcomes, status, text)
  }

  /// Discards input until the client closes, as a worker does after an alert. A close with unread
  /// input is a reset, which fails the client's next write before it has read the alert.
  private func linger(_ descriptor: Int32) throws {
    shutdown(descriptor, Int32(SHUT_WR))
    var discarded = [UInt8](repeating: 0, count: 4096)
    while true {
      try wait(for: descriptor)
      // recv(2) writes at most as many bytes as the array has.
      if unsafe recv(descriptor, &discarded, discarded.count, 0) <= 0 { return }
    }
  }

  private func nextConnection() throws -> Int32 {
    try wait(for: listener)
    let descriptor = accept(listener, nil, nil)
    if descriptor < 0 { throw Subprocess.Failed(description: "accept: \(errno)") }
    _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
    _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
    return descriptor
  }

  private func serveInterleaved() throws {
    guard let context = interleavedContext else { return }
    interleavedContext = nil
    let descriptor = try nextConnection()
    interleavedDescriptor = descriptor
    interleaved = try serve(context, descriptor, [])
  }

  private func serve(
    _ context: TLSContext, _ descriptor: Int32, _ response: [UInt8]
  ) throws -> Outcome {
    let relay = readsByteByByte ? try ByteRelay(from: descriptor) : nil
    let bio = SocketBIO(descriptor: relay?.input ?? descriptor, output: output)
    bio.setReadBudget(bytes: readBudgetBytes)
    var session = try TLSSession(context: context, bio: bio, now: .now())
    var outcome = Outcome()
    repeat {
      if outcome.waits > 0 {
        try wait(for: descriptor)
        relay?.forwardByte()
        bio.setReadBudget(bytes: readBudgetBytes)
      }
      outcome.handshake = session.handshake()
      while outcome.handshake == .budgetSpent {
        outcome.yields += 1
        bio.setReadBudget(bytes: readBudgetBytes)
        outcome.handshake = session.handshake()
      }
      try flush(to: descriptor, &outcome)
      outcome.waits += 1
    } while outcome.handshake == .wantsRead
    guard case .done = outcome.handshake else { return outcome }
    outcome.sentByHandshake = outcome.sent
    outcome.version = session.protocolVersion
    outcome.isResumed = session.isResumed
    outcome.clientSubject = session.clientSubject
    var hasResponded = false
    while true {
      var chunk = [UInt8](repeating: 0, count: 1000)
      let (progress, count) = read(&session, into: &chunk)
      outcome.received += chunk[..<count]
      try flush(to: descriptor, &outcome)
      switch progress {
      case .done(let hasMore):
        outcome.hadPendingBytes = outcome.hadPendingBytes || hasMore
        if outcome.received.last != UInt8(ascii: "\n") || hasResponded { continue }
        hasResponded = true
        guard case .done = session.write(response.span) else {
          throw Subprocess.Failed(description: "a write did not take everything")
        }
        session.closeNotify()
        try flush(to: descriptor, &outcome)
        try serveInterleaved()
      case .wantsRead:
        outcome.waits += 1
        if let held = interleavedDescriptor.take() { close(held) }
        try wait(for: descriptor)
        relay?.forwardByte()
        bio.setReadBudget(bytes: readBudgetBytes)
      case .budgetSpent:
        outcome.yields += 1
        bio.setReadBudget(bytes: readBudgetBytes)
      case .closed, .failed:
        // As a worker does. Without it, a client tries to send an alert on its half-closed socket.
        if progress == .closed, !hasResponded {
          session.closeNotify()
          try flush(to: descriptor, &outcome)
        }
        outcome.end = progress
        return outcome
      }
    }
  }

  private func read(
    _ session: inout TLSSession, into chunk: inout [UInt8]
  ) -> (TLSProgress, Int) {
    // The array is initialized, and nothing else uses it while the span exists.
    unsafe chunk.withUnsafeMutableBufferPointer { buffer in
      var span = unsafe OutputSpan(buffer: buffer, initializedCount: 0)
      let progress = session.read(into: &span)
      return (progress, unsafe span.finalize(for: buffer))
    }
  }

  /// Sends all bytes that wait. If the peer has gone, this is no error: the next read reports it.
  private func flush(to descriptor: Int32, _ outcome: inout Outcome) throws {
    while !output.isEmpty {
      let sent = output.withBytes { bytes in
        // The span is readable during the call.
        unsafe bytes.withUnsafeBufferPointer { buffer in
          unsafe send(descriptor, buffer.baseAddress, buffer.count, Int32(MSG_NOSIGNAL))
        }
      }
      if sent < 0, errno == EAGAIN {
        try wait(for: descriptor, events: Int16(POLLOUT))
      } else if sent < 0 {
        output.removeAll()
      } else {
        outcome.sent += sent
        output.consume(sent)
      }
    }
  }

  /// Waits for an event. After two minutes without one the other side must have failed, even on a
  /// busy machine.
  private func wait(for descriptor: Int32, events: Int16 = Int16(POLLIN)) throws {
    var entry = pollfd(fd: descriptor, events: events, revents: 0)
    while true {
      let ready = unsafe poll(&entry, 1, 120_000)
      if ready > 0 { return }
      if ready == 0 { throw Subprocess.Failed(description: "nothing happened for two minutes") }
      if errno != EINTR { throw Subprocess.Failed(description: "poll: \(errno)") }
    }
  }
}

/// Passes on the bytes of a client one at a time, through a pair of sockets.
private final class ByteRelay {
  /// The socket that the session reads from.
  let input: Int32
  private let end: Int32
  private let source: Int32

  init(from source: Int32) throws {
    var pair: [Int32] = [-1, -1]
    let type = Int32(SOCK_STREAM.rawValue) | O_CLOEXEC | O_NONBLOCK
    // The array has room for the two descriptors that socketpair(2) writes.
    if unsafe socketpair(AF_UNIX, type, 0, &pair) != 0 {
      throw Subprocess.Failed(description: "socketpair: \(errno)")
    }
    input = pair[0]
    end = pair[1]
    self.source = source
  }

  deinit {
    close(input)
    close(end)
  }

  /// Passes on the client's next byte, or the end of its stream.
  func forwardByte() {
    var byte: UInt8 = 0
    // recv(2) writes one byte, and send(2) reads one.
    if unsafe recv(source, &byte, 1, 0) == 1 {
      unsafe send(end, &byte, 1, Int32(MSG_NOSIGNAL))
    } else {
      shutdown(end, Int32(SHUT_WR))
    }
  }
}

extension LoopbackServer {
  /// A Python client with the ssl module and a few functions that `body` can use.
  func python(root: String, _ body: String) -> [String] {
    let prelude = """
      import os, socket, ssl, struct
      port = \(port)
      context = ssl.create_default_context(cafile="\(root)")
      def connect():
        return socket.create_connection(("127.0.0.2", port), timeout=120)
      def wrap(raw):
        return context.wrap_socket(raw, server_hostname="localhost")
      def plain(tls):
        return socket.socket(fileno=os.dup(tls.fileno()))
      def drain(stream):
        data = b""
        while chunk := stream.recv(65536):
          data += chunk
        return data

      """
    return ["python3", "-c", prelude + body]
  }
}
