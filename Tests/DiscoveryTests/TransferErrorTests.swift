import CCurl
@testable import Discovery
import Glibc
import TLS
import Testing

@Suite struct TransferErrorTests {
  let brokenPipe = "Send failure: Broken pipe"
  let reset = "Recv failure: Connection reset by peer"

  private func cause(_ code: CURLcode, _ message: String, verifyResult: Int = 0) -> String {
    TransferError(
      code: code, systemError: EPIPE, message: message, handshake: .notStarted,
      verifyResult: verifyResult
    ).cause
  }

  @Test func anotherConnectionsMessageIsReplaced() {
    for message in [brokenPipe, reset, ""] {
      #expect(cause(CURLE_OPERATION_TIMEDOUT, message) == "Timeout was reached")
      #expect(cause(CURLE_COULDNT_CONNECT, message).hasSuffix("connect to server"))
      #expect(
        cause(CURLE_PEER_FAILED_VERIFICATION, message, verifyResult: 10)
          == "SSL certificate problem: certificate has expired")
      // A wrong name leaves OpenSSL's result at "ok".
      #expect(cause(CURLE_PEER_FAILED_VERIFICATION, message).hasSuffix("was not OK"))
    }
    #expect(cause(CURLE_SSL_CONNECT_ERROR, brokenPipe) == "SSL connect error")
  }

  @Test func aResetBeforeTheClientHelloIsKeptOnlyForAFailedHandshake() {
    let message = "Send failure: Connection reset by peer"
    #expect(cause(CURLE_SSL_CONNECT_ERROR, message) == message)
    #expect(cause(CURLE_SEND_ERROR, message) == message)
    for code in [
      CURLE_OPERATION_TIMEDOUT, CURLE_COULDNT_CONNECT, CURLE_PEER_FAILED_VERIFICATION,
      CURLE_RECV_ERROR,
    ] {
      #expect(cause(code, message) == cause(code, ""))
    }
  }

  /// As libcurl before 7.87 reports them.
  @Test(
    arguments: [
      ("Connection reset by peer, errno 104", .proceeding, .reset),
      ("Connection reset by peer, errno 104", .certificateSent, .clientCertificate),
      ("Connection timed out, errno 110", .proceeding, .broken),
    ] as [(String, OutboundHandshake.Stage, OutboundFailure.Kind)])
  func anErrnoIsAlsoFoundInTheMessage(
    text: String, stage: OutboundHandshake.Stage, kind: OutboundFailure.Kind
  ) {
    let error = TransferError(
      code: CURLE_RECV_ERROR, systemError: 0, message: "OpenSSL SSL_read: \(text)", handshake: stage
    )
    let request = OutboundRequest(
      usesTLS: true, host: "a", port: 1, path: "/", timeout: .zero, connectTimeout: .zero,
      bodyBytesMax: 0, security: OutboundSecurity())
    #expect(error.failure(of: request).kind == kind)
  }

  @Test func aMessageThatFitsItsCodeIsKept() {
    #expect(cause(CURLE_SEND_ERROR, brokenPipe) == brokenPipe)
    #expect(cause(CURLE_RECV_ERROR, reset) == reset)
    #expect(cause(CURLE_SSL_CONNECT_ERROR, reset) == reset)
    #expect(cause(CURLE_OPERATION_TIMEDOUT, "timed out after 2 s") == "timed out after 2 s")
  }
}
