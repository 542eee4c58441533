import CCurl
import Sys
import TLS

/// One GET request, run by a `TransferLoop`, which keeps the connection for the next one.
///
/// Confined to the loop's thread. libcurl holds unretained pointers to this object and its buffers
/// until the loop has removed the handle, and the loop retains the object until then.
@safe
final class Transfer {
  /// The most bytes of header fields that are read: 64 KiB.
  static let fieldBytesMax = 64 << 10

  let request: OutboundRequest
  let handle: UnsafeMutableRawPointer
  var id: UInt { UInt(bitPattern: unsafe handle) }
  // libcurl reads these lists as long as the handle exists, so `deinit` frees the handle first.
  private var fieldList: UnsafeMutablePointer<curl_slist>?
  private var connectList: UnsafeMutablePointer<curl_slist>?
  private var addressList: UnsafeMutablePointer<curl_slist>?
  /// `CURL_ERROR_SIZE` bytes, as CURLOPT_ERRORBUFFER requires.
  private let errorText: UnsafeMutablePointer<CChar>

  /// The sockets that libcurl has opened for this transfer. `TransferLoop` reads and clears the
  /// list.
  var newSockets: [Int32] = []
  /// Whether this transfer opened a connection instead of reusing one.
  private var hasOpenedSocket = false
  private var response = OutboundResponse(status: 0)
  private var fieldBytes = 0
  private var overflowed: String?
  /// Observes the TLS handshake; nil unless this transfer opened a TLS connection.
  private var handshake: OutboundHandshake?
  /// Why the CAs or the client certificate could not be used for the connection.
  private var fileError: TLSError?
  private var verifiesChain: Bool

  init(_ request: OutboundRequest) {
    self.request = request
    verifiesChain = request.security.verifies
    guard let handle = unsafe curl_easy_init() else { fatalError("libcurl is out of memory") }
    unsafe self.handle = handle
    unsafe errorText = .allocate(capacity: Int(CURL_ERROR_SIZE))
    unsafe errorText.initialize(repeating: 0, count: Int(CURL_ERROR_SIZE))
    setBasics()
    setFields()
    setSecurity()
    setCallbacks()
  }

  deinit {
    // A `TransferLoop` retains this object while it has the handle. So no loop has the handle now,
    // and nothing reads this memory again.
    unsafe curl_easy_cleanup(handle)
    unsafe curl_slist_free_all(fieldList)
    unsafe curl_slist_free_all(connectList)
    unsafe curl_slist_free_all(addressList)
    unsafe errorText.deallocate()
  }

  private func setBasics() {
    set(CURLOPT_URL, request.urlByServerName)
    if let path = request.unixSocket { set(CURLOPT_UNIX_SOCKET_PATH, path) }
    unsafe check(ccurl_allow_http_only(handle))
    unsafe ccurl_reread_authorities(handle)
    set(CURLOPT_NOSIGNAL, 1)
    set(CURLOPT_FRESH_CONNECT, request.needsNewConnection ? 1 : 0)
    set(CURLOPT_FOLLOWLOCATION, 0)
    set(CURLOPT_HTTP_VERSION, Int(CURL_HTTP_VERSION_1_1))
    // Cluster members are reached directly. A proxy from the environment would see tokens, and could
    // respond for a dead node.
    set(CURLOPT_PROXY, "")
    set(CURLOPT_NOPROXY, "*")
    set(CURLOPT_TIMEOUT_MS, max(1, request.timeout.wholeMilliseconds))
    set(CURLOPT_CONNECTTIMEOUT_MS, max(1, request.connectTimeout.wholeMilliseconds))
    set(CURLOPT_MAXFILESIZE, request.bodyBytesMax)
    // Turn decompression off. A server could send a body that is compressed many times over,
    // although we request no compression. While libcurl decodes such layers without output, neither
    // a timeout nor `bodyBytesMax` stops it.
    set(CURLOPT_HTTP_CONTENT_DECODING, 0)
    set(CURLOPT_TCP_KEEPALIVE, 1)
    set(CURLOPT_TCP_KEEPIDLE, 15)
    set(CURLOPT_TCP_KEEPINTVL, 5)
    if let credentials = request.credentials {
      set(CURLOPT_HTTPAUTH, Int(CCURL_BASIC))
      set(CURLOPT_USERPWD, credentials)
    }
  }

  private func setFields() {
    var fields = request.fields
    if request.serverName != nil { fields.append((name: "Host", value: request.authority)) }
    if let destination = request.connectsTo {
      // The empty fields match any host and port of the URL (CURLOPT_CONNECT_TO(3)).
      unsafe connectList = appended("::\(destination)", to: nil)
      unsafe check(ccurl_set_pointer(handle, CURLOPT_CONNECT_TO, connectList))
    }
    if let addresses = request.pinnedAddresses {
      unsafe addressList = appended(addresses, to: nil)
      unsafe check(ccurl_set_pointer(handle, CURLOPT_RESOLVE, addressList))
    }
    for field in fields {
      unsafe fieldList = appended("\(field.name): \(field.value)", to: fieldList)
    }
    unsafe check(ccurl_set_pointer(handle, CURLOPT_HTTPHEADER, fieldList))
  }

  private func appended(
    _ text: String, to list: UnsafeMutablePointer<curl_slist>?
  ) -> UnsafeMutablePointer<curl_slist> {
    // Appends a copy and returns the list's head; nil only if memory has run out.
    guard let list = unsafe curl_slist_append(list, text) else {
      fatalError("libcurl is out of memory")
    }
    return unsafe list
  }

  private func setSecurity() {
    let security = request.security
    set(CURLOPT_SSL_VERIFYPEER, security.verifies ? 1 : 0)
    set(CURLOPT_SSL_VERIFYHOST, security.verifies ? 2 : 0)
    // Before libcurl reuses a connection, it compares its own TLS options, but not the CAs and the
    // certificate that `prepare` sets. A connection that was verified with Consul's CAs could thus
    // be reused for a node at the same address, or vice versa. To prevent that, give Consul and the
    // nodes different option values, which both allow up to TLS 1.3.
    let newest = request.service == .consul ? CURL_SSLVERSION_MAX_TLSv1_3 : CURL_SSLVERSION_MAX_NONE
    set(CURLOPT_SSLVERSION, Int(CURL_SSLVERSION_TLSv1_2) | Int(newest))
    // Never resume a session. The server would send no certificate, so an expired or no longer
    // trusted certificate would go unnoticed. Newer versions of libcurl share sessions among all
    // transfers.
    set(CURLOPT_SSL_SESSIONID_CACHE, 0)
    if security.authorities != nil {
      // Do not load the system's CAs. This only saves time, because `prepare` decides what is
      // trusted.
      set(CURLOPT_CAINFO, nil)
      set(CURLOPT_CAPATH, nil)
    }
  }

  /// Sets up the `SSL_CTX` of a new connection, with the last good content of the CA and client
  /// certificate files. libcurl's blob options are not used: they would read the content for every
  /// request, and leave an unwiped copy of the key in memory.
  private func prepare(_ tls: UnsafeMutableRawPointer) -> CURLcode {
    // libcurl uses the same OpenSSL as this program (`CurlLibrary`), and keeps the context valid
    // during the call.
    unsafe limitServerMessages(of: tls)
    if verifiesChain { unsafe requireTrustedChain(in: tls) }
    let security = request.security
    let verifiesNode = request.service == .vault && security.verifies
    handshake = unsafe OutboundHandshake(observing: tls, recordsExpiry: verifiesNode)
    do {
      if security.verifies { try unsafe security.credentials.installAuthorities(in: tls) }
      try unsafe security.credentials.installClient(in: tls)
      return CURLE_OK
    } catch {
      fileError = error
      return CURLE_SSL_CERTPROBLEM
    }
  }

  private func setCallbacks() {
    // The unretained pointer is safe: the callbacks run only inside `TransferLoop`'s calls or
    // `perform`, which both keep this object alive.
    let context = unsafe Unmanaged.passUnretained(self)
    unsafe check(ccurl_set_pointer(handle, CURLOPT_ERRORBUFFER, errorText))
    unsafe check(ccurl_set_pointer(handle, CURLOPT_WRITEDATA, context.toOpaque()))
    unsafe check(ccurl_set_pointer(handle, CURLOPT_HEADERDATA, context.toOpaque()))
    unsafe check(ccurl_set_pointer(handle, CURLOPT_SSL_CTX_DATA, context.toOpaque()))
    unsafe check(ccurl_set_pointer(handle, CURLOPT_SOCKOPTDATA, context.toOpaque()))
    unsafe check(
      ccurl_set_socket_callback(handle) { context, socket, _ in
        ccurl_set_user_timeout(socket, 15_000)
        guard let context = unsafe context else { return CURL_SOCKOPT_ERROR }
        let transfer = unsafe Unmanaged<Transfer>.fromOpaque(context).takeUnretainedValue()
        transfer.newSockets.append(socket)
        transfer.hasOpenedSocket = true
        return CURL_SOCKOPT_OK
      })
    unsafe check(
      ccurl_set_tls_callback(handle) { _, tls, context in
        guard let context = unsafe context else { return CURLE_SSL_CERTPROBLEM }
        return unsafe Unmanaged<Transfer>.fromOpaque(context).takeUnretainedValue().prepare(tls)
      })
    unsafe check(
      ccurl_set_data_callback(handle, CURLOPT_WRITEFUNCTION) { bytes, one, count, context in
        guard let context = unsafe context else { return 0 }
        let transfer = unsafe Unmanaged<Transfer>.fromOpaque(context).takeUnretainedValue()
        let part = unsafe UnsafeRawBufferPointer(start: bytes, count: one * count)
        return unsafe transfer.appendToBody(part) ? one * count : 0
      })
    unsafe check(
      ccurl_set_data_callback(handle, CURLOPT_HEADERFUNCTION) { bytes, one, count, context in
        guard let context = unsafe context else { return 0 }
        let transfer = unsafe Unmanaged<Transfer>.fromOpaque(context).takeUnretainedValue()
        let line = unsafe UnsafeRawBufferPointer(start: bytes, count: one * count)
        return unsafe transfer.appendField(String(decoding: line, as: UTF8.self))
          ? one * count : 0
      })
  }

  private func appendToBody(_ part: UnsafeRawBufferPointer) -> Bool {
    guard response.body.count + part.count <= request.bodyBytesMax else {
      overflowed = "the response is larger than \(request.bodyBytesMax) bytes"
      return false
    }
    unsafe response.body.append(contentsOf: part)
    return true
  }

  private func appendField(_ line: String) -> Bool {
    fieldBytes += line.utf8.count
    guard fieldBytes <= Self.fieldBytesMax else {
      overflowed = "the response headers are larger than \(Self.fieldBytesMax) bytes"
      return false
    }
    if line.hasPrefix("HTTP/") { response.fields.removeAll() }
    // Skip a field whose name is not ASCII (RFC 9110 §5.1). Swift normalises Unicode to hash a
    // dictionary key, which could take seconds for a crafted name.
    guard let colon = line.utf8.firstIndex(of: UInt8(ascii: ":")),
      line.utf8[..<colon].allSatisfy({ $0 < 0x80 })
    else { return true }
    let value = line[line.index(after: colon)...]
    response.fields[line[..<colon].lowercased()] = trimmed(value)
    return true
  }

  /// Checks the name in the server's certificate, but not its chain. For diagnosis only.
  func verifyNameOnly() {
    verifiesChain = false
    set(CURLOPT_SSL_VERIFYPEER, 0)
    set(CURLOPT_SSL_VERIFYHOST, 2)
  }

  /// Runs the request on the calling thread, instead of in a loop.
  func perform() -> Result<OutboundResponse, OutboundFailure> {
    // No loop has the handle, and this object, which the callbacks use, outlives the call.
    finish(unsafe curl_easy_perform(handle))
  }

  func finish(_ code: CURLcode) -> Result<OutboundResponse, OutboundFailure> {
    guard code == CURLE_OK else { return .failure(failure(code)) }
    var status = 0
    unsafe check(ccurl_get_long(handle, CURLINFO_RESPONSE_CODE, &status))
    response.status = status
    response.certificates = handshake?.expiry?.nodeCertificates
    return .success(response)
  }

  /// The alternative names in the server's certificate; nil unless this transfer received one.
  var serverNames: [String]? { handshake?.serverNames }

  /// The socket of the connection that stays open after this transfer; nil for none.
  var keptSocket: Int32? {
    let descriptor = unsafe ccurl_kept_socket(handle)
    return descriptor < 0 ? nil : descriptor
  }

  private func failure(_ code: CURLcode) -> OutboundFailure {
    if let overflowed { return OutboundFailure(kind: .tooLarge, reason: overflowed) }
    if let fileError { return OutboundFailure(kind: .local, reason: sanitized("\(fileError)")) }
    var error = 0
    var verifyResult = 0
    unsafe check(ccurl_get_long(handle, CURLINFO_OS_ERRNO, &error))
    unsafe check(ccurl_get_long(handle, CURLINFO_SSL_VERIFYRESULT, &verifyResult))
    // libcurl ends its text with NUL, within the buffer that it was given.
    var text = unsafe String(cString: errorText)
    if let pinned = request.pinned, pinned.hasSuffix(".invalid") {
      text = text.replacing(pinned, with: request.host)
    }
    var code = code
    // Report a bad chain as a failed verification, even if libcurl reports a general TLS error.
    // libcurl does so for a wrong signature, because it looks only at OpenSSL's first error, which
    // is then not a certificate error.
    if code == CURLE_SSL_CONNECT_ERROR, let chainError = handshake?.chainError {
      code = CURLE_PEER_FAILED_VERIFICATION
      verifyResult = chainError
      text = ""
    }
    var failure = TransferError(
      code: code, systemError: Int32(truncatingIfNeeded: error), message: text,
      handshake: handshake?.stage ?? .notStarted, serverNames: serverNames,
      verifyResult: verifyResult
    ).failure(of: request)
    if failure.kind == .timedOut { failure.handshake = handshakeResult }
    return failure
  }

  private var handshakeResult: OutboundFailure.Handshake {
    guard request.usesTLS else { return .missing }
    guard hasOpenedSocket else { return .notNeeded }
    var microseconds: curl_off_t = 0
    // The handle is valid, and libcurl writes one `curl_off_t` during the call.
    unsafe check(ccurl_get_offset(handle, CURLINFO_APPCONNECT_TIME_T, &microseconds))
    return microseconds > 0 ? .completed : .missing
  }

  private func set(_ option: CURLoption, _ value: Int) {
    unsafe check(ccurl_set_long(handle, option, value))
  }

  private func set(_ option: CURLoption, _ value: String?) {
    unsafe check(ccurl_set_string(handle, option, value))
  }

  private func check(_ code: CURLcode) {
    precondition(code == CURLE_OK, "libcurl refuses an option it was built with")
  }
}
