import COpenSSL
import Glibc
import Sys
import TestSupport

/// One end of a blocking HTTP/1.1 connection. It shares no TLS or HTTP code with the redirector.
///
/// Every `unsafe` use of `stream` is safe because this object owns it until `deinit`.
@safe final class Connection {
  enum Transport: Sendable {
    case plain
    /// Verifies that the server's certificate is for 127.0.0.1 and from this identity's CA.
    case tlsClient(expecting: Identity)
    case tlsServer(Identity)
  }

  enum Failure: Error {
    case closed, untrustedCertificate, setupFailed
  }

  private let socket: StreamSocket
  /// A socket BIO, behind an SSL BIO with TLS. The first read or write performs the handshake.
  private let stream: OpaquePointer?

  convenience init(to address: SocketAddress, _ transport: Transport) throws {
    try self.init(StreamSocket(connectingTo: address), transport)
  }

  init(_ socket: consuming StreamSocket, _ transport: Transport) throws {
    // OpenSSL writes without MSG_NOSIGNAL.
    signal(SIGPIPE, SIG_IGN)
    try Self.makeBlocking(socket.fileDescriptor)
    let filter = unsafe try Self.makeFilter(for: transport)
    unsafe stream = BIO_push(filter, BIO_new_socket(socket.fileDescriptor, BIO_NOCLOSE))
    self.socket = socket
  }

  deinit { unsafe BIO_free_all(stream) }

  func get(_ target: String) throws -> Message {
    try send(.request("GET", target))
    return try receive()
  }

  func send(_ message: Message) throws {
    var rest = message.bytes
    while !rest.isEmpty {
      // OpenSSL reads at most `rest.count` bytes.
      let count = try transfer { unsafe BIO_write(stream, rest, Int32(rest.count)) }
      rest.removeFirst(count)
    }
  }

  func receive() throws -> Message {
    var message = Message(startLine: try readLine())
    while case let line = try readLine(), !line.isEmpty {
      let name = line.prefix { $0 != ":" }
      let value = line.dropFirst(name.count + 1).drop { $0 == " " }
      message.fields[name.lowercased()] = String(value)
    }
    let length = message.fields["content-length"].flatMap { Int($0) } ?? 0
    message.body = String(decoding: try read(length), as: UTF8.self)
    return message
  }

  /// Sends the ClientHello without waiting for a response. The next `send` ends the handshake.
  func beginHandshake() throws {
    try waitUntil("the TCP handshake") { try socket.hasConnected() }
    guard fcntl(socket.fileDescriptor, F_SETFL, O_NONBLOCK) == 0 else { throw Failure.setupFailed }
    ERR_clear_error()
    unsafe BIO_ctrl(stream, BIO_C_DO_STATE_MACHINE, 0, nil)
    try Self.makeBlocking(socket.fileDescriptor)
  }

  func hangUp() { socket.shutdownWriting() }

  private func readLine() throws -> String {
    var line: [UInt8] = []
    while line.last != UInt8(ascii: "\n") { line += try read(1) }
    return String(decoding: line.dropLast(2), as: UTF8.self)
  }

  private func read(_ length: Int) throws -> [UInt8] {
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: length)
    while bytes.count < length {
      // OpenSSL writes at most `length` bytes.
      let count = try transfer { unsafe BIO_read(stream, &buffer, Int32(length - bytes.count)) }
      bytes += buffer.prefix(count)
    }
    return bytes
  }

  /// Runs a read or write, again if a signal interrupts it, and returns its number of bytes.
  private func transfer(_ operation: () -> Int32) throws -> Int {
    // Other suites use this thread's error queue too.
    ERR_clear_error()
    defer { ERR_clear_error() }
    while true {
      let count = operation()
      let code = errno
      if count > 0 { return Int(count) }
      if ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_CERTIFICATE_VERIFY_FAILED {
        throw Failure.untrustedCertificate
      }
      if unsafe BIO_test_flags(stream, BIO_FLAGS_SHOULD_RETRY) == 0 { throw Failure.closed }
      if code != EINTR { throw TimedOut(waitingFor: "the peer") }
    }
  }

  private static func makeBlocking(_ descriptor: Int32) throws {
    guard fcntl(descriptor, F_SETFL, 0) == 0 else { throw Failure.setupFailed }
    var timeout = timeval(tv_sec: timeoutSeconds, tv_usec: 0)
    let size = socklen_t(MemoryLayout<timeval>.size)
    for option in [SO_RCVTIMEO, SO_SNDTIMEO] {
      // setsockopt(2) reads `size` bytes, during the call only.
      let result = unsafe setsockopt(descriptor, SOL_SOCKET, option, &timeout, size)
      guard result == 0 else { throw Failure.setupFailed }
    }
  }

  /// Returns an SSL BIO that the caller owns, or nil without TLS.
  private static func makeFilter(for transport: Transport) throws -> OpaquePointer? {
    // The BIO takes its own reference to the context, and OpenSSL keeps none to the strings.
    guard let context = unsafe SSL_CTX_new(TLS_method()) else { throw Failure.setupFailed }
    defer { unsafe SSL_CTX_free(context) }
    switch transport {
    case .plain:
      return nil
    case .tlsClient(let identity):
      unsafe SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nil)
      guard unsafe SSL_CTX_load_verify_file(context, identity.caFile) == 1,
        unsafe X509_VERIFY_PARAM_set1_ip_asc(SSL_CTX_get0_param(context), "127.0.0.1") == 1
      else { throw Failure.setupFailed }
      return unsafe BIO_new_ssl(context, 1)
    case .tlsServer(let identity):
      guard unsafe SSL_CTX_use_certificate_chain_file(context, identity.pair.certificate) == 1,
        unsafe SSL_CTX_use_PrivateKey_file(context, identity.pair.key, SSL_FILETYPE_PEM) == 1
      else { throw Failure.setupFailed }
      return unsafe BIO_new_ssl(context, 0)
    }
  }
}
