import TestSupport
import COpenSSL
import Testing

@testable import TLS

struct CertificateMessageTests {
  /// A Certificate message with so many certificates of 5 bytes each.
  private func message(_ count: Int, isTLS13: Bool) -> [UInt8] {
    let one: [UInt8] = [0, 0, 5, 1, 2, 3, 4, 5] + (isTLS13 ? [0, 2, 9, 9] : [])
    let list = Array(repeating: one, count: count).flatMap(\.self)
    let body = (isTLS13 ? [0] : []) + [0, 0, UInt8(list.count)] + list
    return [11, 0, 0, UInt8(body.count)] + body
  }

  /// The check rejects a message by overwriting its list's length with one that is too large.
  @Test(arguments: [false, true], [0, 1, 10, 11, 20])
  func aLongListIsRejected(isTLS13: Bool, count: Int) {
    let original = message(count, isTLS13: isTLS13)
    var bytes = original
    let version = isTLS13 ? TLS1_3_VERSION : TLS1_2_VERSION
    let length = bytes.count
    // The buffer is writable during the call.
    unsafe bytes.withUnsafeMutableBytes { buffer in
      unsafe CertificateMessage.check(
        0, version, SSL3_RT_HANDSHAKE, UnsafeRawPointer(buffer.baseAddress), length, nil, nil)
    }
    #expect((bytes != original) == (count > 10))
    #expect((ERR_get_error() != 0) == (count > 10))
    ERR_clear_error()
  }

  /// OpenSSL promises only a const buffer. If that is a copy, corrupting it rejects nothing.
  @Test(arguments: [TLS1_2_VERSION, TLS1_3_VERSION], [10, 11])
  func aLongListIsRejectedEvenIfTheCallbackSeesACopy(version: Int32, count: Int) throws {
    let result = try handshake(version: version, count: count, callbackSeesCopy: true)
    #expect(result.isConnected == (count <= 10))
    #expect(result.parsed == count)
  }

  @Test(arguments: [TLS1_2_VERSION, TLS1_3_VERSION])
  func aLongListIsRejectedBeforeItIsParsed(version: Int32) throws {
    let result = try handshake(version: version, count: 11, callbackSeesCopy: false)
    #expect(!result.isConnected)
    #expect(
      result.parsed == 0,
      """
      CertificateMessage.reject assumes that OpenSSL parses the very buffer that it has passed to \
      the message callback. \(openSSLVersionText()) does not, so a peer can make it parse costly \
      certificates before they are rejected.
      """)
  }

  /// Connects to a server with `count` certificates, and counts those that the client has parsed.
  private func handshake(
    version: Int32, count: Int, callbackSeesCopy: Bool
  ) throws -> (isConnected: Bool, parsed: Int) {
    let fixtures = try Fixtures.shared.get()
    var chain = fixtures.ecdsaChain
    for _ in 2..<count { chain = try Scratch.join(chain, fixtures.root) }
    // Safe: this test owns the two contexts and the two sessions, and frees each once.
    let serverContext = unsafe SSL_CTX_new(TLS_server_method())
    defer { unsafe SSL_CTX_free(serverContext) }
    unsafe SSL_CTX_use_certificate_chain_file(serverContext, chain)
    unsafe SSL_CTX_use_PrivateKey_file(serverContext, fixtures.ecdsaKey, SSL_FILETYPE_PEM)
    _ = unsafe copenssl_set_protocol_versions(serverContext, version, version)
    // The client verifies nothing, as with VAULT_SKIP_VERIFY.
    guard let clientContext = unsafe SSL_CTX_new(TLS_client_method()) else {
      throw Subprocess.Failed(description: "SSL_CTX_new")
    }
    defer { unsafe SSL_CTX_free(clientContext) }
    unsafe limitServerMessages(of: UnsafeMutableRawPointer(clientContext))
    if callbackSeesCopy {
      unsafe SSL_CTX_set_msg_callback(clientContext) {
        isWritten, version, type, bytes, count, ssl, _ in
        // Safe: OpenSSL passes `count` readable bytes, and the copy outlives the call.
        var copy = unsafe Array(UnsafeRawBufferPointer(start: bytes, count: count))
        unsafe copy.withUnsafeMutableBytes {
          unsafe CertificateMessage.check(
            isWritten, version, type, UnsafeRawPointer($0.baseAddress), count, ssl, nil)
        }
      }
    }
    let client = unsafe SSL_new(clientContext)
    defer { unsafe SSL_free(client) }
    let server = unsafe SSL_new(serverContext)
    defer { unsafe SSL_free(server) }
    try #require(unsafe copenssl_join(client, server) == 1)
    var isConnected = false
    for _ in 0..<3 {
      isConnected = unsafe SSL_connect(client) == 1
      unsafe SSL_accept(server)
    }
    ERR_clear_error()
    return (isConnected, unsafe elements(of: SSL_get_peer_cert_chain(client)).count)
  }

  /// Each prefix of a message has length fields that point past its end.
  @Test func aBrokenMessageIsLeftToOpenSSL() {
    let original = message(9, isTLS13: true)
    for length in 0..<original.count {
      var bytes = Array(original.prefix(length))
      unsafe bytes.withUnsafeMutableBytes { buffer in
        unsafe CertificateMessage.check(
          0, TLS1_3_VERSION, SSL3_RT_HANDSHAKE, UnsafeRawPointer(buffer.baseAddress), length, nil,
          nil)
      }
      #expect(bytes == Array(original.prefix(length)))
    }
  }
}
