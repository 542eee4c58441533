import COpenSSL
import Glibc

/// The client's side of a TLS session, between two memory buffers, so that its output can be split
/// anywhere.
@safe
final class ClientSession {
  /// The result of a read or a handshake step.
  enum Read: Equatable {
    case bytes(Int)
    case wouldBlock
    /// close_notify has arrived.
    case closed
    /// The server has ended the session, with an alert or without one.
    case refused
    /// The server has sent something that is not valid TLS, which is its fault.
    case broken(String)
  }

  // Owned: freed in `deinit`. Freeing the session frees the two BIOs as well.
  private let ssl: OpaquePointer
  private let readBIO: OpaquePointer
  private let writeBIO: OpaquePointer
  private(set) var isOpen = false
  /// Bytes to send before OpenSSL's next output: first the last handshake messages, later forged
  /// records.
  private var pendingOutput: [UInt8] = []
  /// How many records OpenSSL has written after the handshake.
  private var records: UInt64 = 0
  /// Lines of OpenSSL's key log.
  private var keyLog: [String] = []
  /// Writes this client's records, from the first forged one on; nil before.
  private(set) var forge: RecordForge?
  private let isTLS12: Bool
  /// OpenSSL has not changed the keys since the handshake, so forged records can use them.
  private var mayForge = true

  /// - Parameter ticket: the session to resume; nil for a full handshake.
  init?(_ fixtures: TLSFixtures, _ options: ConnectOptions, ticket: Ticket?) {
    let context = unsafe options.isTLS12 ? fixtures.client12 : fixtures.client13
    // These calls fail only if memory runs out, which ends the run anyway.
    guard let ssl = unsafe SSL_new(context), let readBIO = unsafe BIO_new(BIO_s_mem()),
      let writeBIO = unsafe BIO_new(BIO_s_mem())
    else { return nil }
    unsafe self.ssl = ssl
    unsafe self.readBIO = readBIO
    unsafe self.writeBIO = writeBIO
    unsafe SSL_set_bio(ssl, readBIO, writeBIO)
    unsafe SSL_set_connect_state(ssl)
    isTLS12 = options.isTLS12
    // The TLS session does not outlive this object.
    unsafe SSL_set_ex_data(ssl, 0, Unmanaged.passUnretained(self).toOpaque())
    if let pair = fixtures.clientKey(options.certificate) {
      // The TLS session takes references of its own.
      unsafe SSL_use_certificate(ssl, pair.certificate)
      unsafe SSL_use_PrivateKey(ssl, pair.key)
    }
    if let ticket { unsafe SSL_set_session(ssl, ticket.session) }
  }

  deinit {
    unsafe SSL_free(ssl)
  }

  /// Takes bytes from the server.
  func receive(_ bytes: ArraySlice<UInt8>) {
    // BIO_write copies the slice, which is readable during the call.
    unsafe bytes.withUnsafeBufferPointer { buffer in
      _ = unsafe BIO_write(readBIO, buffer.baseAddress, Int32(buffer.count))
    }
  }

  /// Continues the handshake with the bytes that have arrived.
  func handshake() -> Read {
    ERR_clear_error()
    let result = unsafe SSL_do_handshake(ssl)
    if result == 1 {
      takeOutput(into: &pendingOutput)
      isOpen = true
      return .bytes(0)
    }
    return classifyError(result)
  }

  func read(into bytes: inout [UInt8]) -> Read {
    ERR_clear_error()
    // SSL_read writes at most as many bytes as the array has.
    let count = Int32(bytes.count)
    let result = unsafe bytes.withUnsafeMutableBytes { buffer in
      unsafe SSL_read(ssl, buffer.baseAddress, count)
    }
    return result > 0 ? .bytes(Int(result)) : classifyError(result)
  }

  /// Encrypts all bytes. After a failure it drops them.
  func write(_ bytes: ArraySlice<UInt8>) {
    guard !bytes.isEmpty else { return }
    if let forge {
      pendingOutput += forge.data(bytes)
      return
    }
    ERR_clear_error()
    // SSL_write reads the slice during the call only, and a memory BIO takes all its output.
    unsafe bytes.withUnsafeBufferPointer { buffer in
      _ = unsafe SSL_write(ssl, buffer.baseAddress, Int32(buffer.count))
    }
  }

  /// Sends `count` key updates in a row.
  ///
  /// - Parameter requestsUpdate: each one asks the server for a key update as well.
  func updateKeys(_ count: Int, requestsUpdate: Bool) {
    if let forge {
      let kind = requestsUpdate ? ForgedKind.keyUpdateRequested : .keyUpdate
      pendingOutput += kind.records(count, by: forge)
      return
    }
    mayForge = false
    ERR_clear_error()
    let type = requestsUpdate ? SSL_KEY_UPDATE_REQUESTED : SSL_KEY_UPDATE_NOT_REQUESTED
    for _ in 0..<count {
      let result = unsafe SSL_key_update(ssl, type)
      guard result == 1 else { break }
      _ = unsafe SSL_do_handshake(ssl)
    }
  }

  /// Starts a renegotiation (TLS 1.2).
  func renegotiate() {
    mayForge = false
    if forge != nil { return }
    ERR_clear_error()
    let result = unsafe SSL_renegotiate(ssl)
    if result == 1 { _ = unsafe SSL_do_handshake(ssl) }
  }

  func closeNotify() {
    if let forge {
      let closeNotifyAlert: [UInt8] = [1, 0]
      pendingOutput += forge.record(.alert, closeNotifyAlert)
      return
    }
    ERR_clear_error()
    if isOpen { _ = unsafe SSL_shutdown(ssl) }
  }

  /// Appends the bytes to send next.
  func takeOutput(into bytes: inout [UInt8]) {
    let start = bytes.count
    drainWriteBIO(into: &bytes)
    guard isOpen else { return }
    // Drops OpenSSL's own records: their sequence numbers do not match after forged ones.
    if forge != nil { bytes.removeLast(bytes.count - start) }
    countRecords(bytes[start...])
    bytes.insert(contentsOf: pendingOutput, at: start)
    pendingOutput.removeAll(keepingCapacity: true)
  }

  private func countRecords(_ bytes: ArraySlice<UInt8>) {
    var index = bytes.startIndex
    while index + 5 <= bytes.endIndex {
      records += 1
      let length = Int(bytes[index + 3]) << 8 + Int(bytes[index + 4])
      index += 5 + length
    }
  }

  private func drainWriteBIO(into bytes: inout [UInt8]) {
    var waiting = unsafe BIO_ctrl_pending(writeBIO)
    while waiting > 0 {
      let start = bytes.count
      bytes.append(contentsOf: repeatElement(0, count: waiting))
      // The array has `waiting` bytes after `start`.
      let count = unsafe bytes.withUnsafeMutableBufferPointer { buffer in
        unsafe BIO_read(writeBIO, buffer.baseAddress.map { unsafe $0 + start }, Int32(waiting))
      }
      bytes.removeLast(waiting - max(0, Int(count)))
      waiting = unsafe BIO_ctrl_pending(writeBIO)
    }
  }

  /// The ticket that the server has sent, for another connection; nil if there is none.
  func ticket() -> Ticket? {
    guard let session = unsafe SSL_get1_session(ssl) else { return nil }
    let ticket = unsafe Ticket(owning: session)
    return unsafe SSL_SESSION_is_resumable(session) == 1 ? ticket : nil
  }

  private func classifyError(_ result: Int32) -> Read {
    switch unsafe SSL_get_error(ssl, result) {
    case SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE: return .wouldBlock
    case SSL_ERROR_ZERO_RETURN: return .closed
    default: break
    }
    let code = ERR_get_error()
    ERR_clear_error()
    let reason = Int32(truncatingIfNeeded: code & 0x7F_FFFF)
    let isAlert = reason >= SSL_AD_REASON_OFFSET
    if code == 0 || isAlert || reason == SSL_R_NO_RENEGOTIATION { return .refused }
    // A constant string, or nil for an error code without a text.
    let text = unsafe ERR_reason_error_string(code).map { unsafe String(cString: $0) }
    return .broken(text ?? "error \(code)")
  }
}

// MARK: - Forging

extension ClientSession {
  /// Lets a `RecordForge` write the records from now on, instead of OpenSSL. Returns nil if the
  /// keys are not known.
  func beginForging() -> RecordForge? {
    if let forge { return forge }
    guard isOpen, mayForge else { return nil }
    let cipherSuite = unsafe SSL_CIPHER_get_id(SSL_get_current_cipher(ssl)) & 0xFFFF
    let aes128GCM: UInt32 = isTLS12 ? 0xC02B : 0x1301
    guard cipherSuite == aes128GCM else { return nil }
    var output: [UInt8] = []
    takeOutput(into: &output)
    if isTLS12 {
      forge = RecordForge(secret: keyBlock(), sequence: records + 1, isTLS13: false)
    } else if let secret = trafficSecret() {
      forge = RecordForge(secret: secret, sequence: records, isTLS13: true)
    }
    pendingOutput = output
    return forge
  }

  /// Makes OpenSSL report each session's secrets to its `ClientSession`.
  static func logKeys(of context: OpaquePointer) {
    // The callback is a C function that captures nothing. `line` is a NUL-terminated string.
    unsafe SSL_CTX_set_keylog_callback(context) { ssl, line in
      guard let data = unsafe SSL_get_ex_data(ssl, 0), let line = unsafe line else { return }
      // `init` stored the object, which frees the session in `deinit` and so outlives it.
      let session = unsafe Unmanaged<ClientSession>.fromOpaque(data).takeUnretainedValue()
      session.keyLog.append(unsafe String(cString: line))
    }
  }

  private func trafficSecret() -> [UInt8]? {
    let line = keyLog.first { $0.hasPrefix("CLIENT_TRAFFIC_SECRET_0 ") }
    guard let digits = line?.split(separator: " ").last, digits.count == 64 else { return nil }
    return [UInt8](hexadecimal: digits)
  }

  /// The client's write key and initialization vector in TLS 1.2 (RFC 5246 §6.3).
  private func keyBlock() -> [UInt8] {
    var master = [UInt8](repeating: 0, count: 48)
    var server = [UInt8](repeating: 0, count: 32)
    var client = [UInt8](repeating: 0, count: 32)
    // Each call writes at most as many bytes as its array has.
    unsafe SSL_SESSION_get_master_key(SSL_get_session(ssl), &master, master.count)
    unsafe SSL_get_server_random(ssl, &server, server.count)
    unsafe SSL_get_client_random(ssl, &client, client.count)
    let seed = Array("key expansion".utf8) + server + client
    var block = [UInt8]()
    var link = seed
    while block.count < 40 {
      link = RecordForge.hmac(master, link)
      block += RecordForge.hmac(master, link + seed)
    }
    return Array(block[0..<16] + block[32..<36])
  }
}

/// A session that another connection can resume.
@safe
final class Ticket {
  // Owned: one reference, released in `deinit`.
  let session: OpaquePointer

  init(owning session: OpaquePointer) {
    unsafe self.session = session
  }

  deinit {
    unsafe SSL_SESSION_free(session)
  }
}
