import COpenSSL
import Glibc
import Sys

/// Why a session failed: one of a fixed set of reasons for metrics, and a text for the log.
///
/// It stores only numbers, so that it costs nothing to create and pass on. The text is created when
/// it is needed.
package struct TLSFailure: Error, Equatable, Sendable {
  /// The raw value is the label in metrics, and does not change between versions.
  package enum Reason: String, CaseIterable, Sendable {
    case httpRequest = "http_request"
    case proxyHeader = "proxy_header"
    case notTLS = "not_tls"
    case protocolVersion = "protocol_version"
    case noSharedCipher = "no_shared_cipher"
    case noSharedGroup = "no_shared_group"
    case noSharedSignature = "no_shared_signature"
    case noApplicationProtocol = "no_application_protocol"
    case unknownCA = "unknown_ca"
    case certificateExpired = "certificate_expired"
    case certificateRefused = "certificate_refused"
    case clientAlert = "client_alert"
    case clientCertificateMissing = "client_certificate_missing"
    case clientCertificateUntrusted = "client_certificate_untrusted"
    case clientCertificateExpired = "client_certificate_expired"
    case clientCertificateRevoked = "client_certificate_revoked"
    case clientCertificateRefused = "client_certificate_refused"
    case badRecord = "bad_record"
    case protocolViolation = "protocol_violation"
    case clientHelloTooLarge = "client_hello_too_large"
    case messageFlood = "message_flood"
    case sendQueueFull = "send_queue_full"
    case connectionReset = "connection_reset"
    case systemError = "system_error"
    case internalError = "internal_error"
  }

  package let reason: Reason
  /// The detail that `message` needs besides the reason: an OpenSSL error, an `errno`, a version,
  /// or the result of a verification.
  private let detail: UInt

  init(_ reason: Reason, detail: UInt = 0) {
    self.reason = reason
    self.detail = detail
  }

  package var label: String { reason.rawValue }

  /// The text for the operator, without a full stop.
  package var message: String {
    switch reason {
    case .httpRequest: "plain HTTP on the TLS port"
    case .proxyHeader: "PROXY header where TLS was expected"
    case .notTLS: "client sent data that is not TLS"
    case .protocolVersion: "client offered only \(versionName)"
    case .noSharedCipher: "no shared cipher"
    case .noSharedGroup: "no shared key exchange group"
    case .noSharedSignature: "client accepts no signature algorithm of our certificate"
    case .noApplicationProtocol: "client does not offer http/1.1 (ALPN)"
    case .unknownCA: "client does not trust our CA (unknown ca)"
    case .certificateExpired: "client reports that our certificate has expired"
    case .certificateRefused: "client rejected our certificate (\(errorText))"
    case .clientAlert: "client ended the session with an alert (\(errorText))"
    case .clientCertificateMissing: "client sent no certificate"
    case .clientCertificateUntrusted, .clientCertificateExpired, .clientCertificateRevoked,
      .clientCertificateRefused:
      "client certificate rejected (\(verificationText))"
    case .badRecord: "bad TLS record (\(errorText))"
    case .protocolViolation: "TLS protocol violation (\(errorText))"
    case .clientHelloTooLarge: "ClientHello, or a list in it, is too long"
    case .messageFlood: "client sent too many messages without application data"
    case .sendQueueFull: "client does not read, and the send buffer is full"
    case .connectionReset: "client reset the connection"
    case .systemError: SystemError.text(of: Int32(truncatingIfNeeded: detail))
    case .internalError: "OpenSSL failed (\(errorText))"
    }
  }
}

extension TLSFailure: CustomStringConvertible {
  package var description: String { "\(label): \(message)" }
}

// MARK: - From OpenSSL's errors

extension TLSFailure {
  init(systemError: Int32) {
    switch systemError {
    case ECONNRESET, EPIPE: self.init(.connectionReset)
    default: self.init(.systemError, detail: UInt(systemError))
    }
  }

  /// Converts the earliest error in OpenSSL's error queue. Details that the error does not contain
  /// come from `ssl`.
  init(_ error: OpenSSLError?, of ssl: OpaquePointer) {
    guard let error else {
      self.init(.internalError)
      return
    }
    if error.library == ERR_LIB_USER, let first = FirstRecord(rawValue: error.reason) {
      self.init(first.failureReason)
      return
    }
    guard error.library == ERR_LIB_SSL else {
      // An error from another part of OpenSSL can mean a lack of memory, or bad data from the
      // client, such as a broken certificate or a point that is not on its curve.
      self.init(error.isFatal ? .internalError : .protocolViolation, detail: error.code)
      return
    }
    let reason = Self.reason(ofSSL: error.reason)
    switch reason {
    case .protocolVersion:
      self.init(reason, detail: UInt(unsafe SSL_client_version(ssl)))
    case .clientCertificateRefused:
      let result = unsafe SSL_get_verify_result(ssl)
      self.init(Self.reason(ofVerification: result), detail: UInt(bitPattern: result))
    default:
      self.init(reason, detail: error.code)
    }
  }

  private static func reason(ofSSL reason: Int32) -> Reason {
    // OpenSSL reports a received alert with the reason code `SSL_AD_REASON_OFFSET` plus the alert's
    // number.
    let firstAlert = Int32(SSL_AD_REASON_OFFSET)
    if (firstAlert...firstAlert + 255).contains(reason) {
      return Self.reason(ofAlert: reason - firstAlert)
    }
    return switch reason {
    case SSL_R_HTTP_REQUEST, SSL_R_HTTPS_PROXY_REQUEST: .httpRequest
    case SSL_R_UNSUPPORTED_PROTOCOL, SSL_R_VERSION_TOO_LOW, SSL_R_UNKNOWN_PROTOCOL:
      .protocolVersion
    case SSL_R_NO_SHARED_CIPHER, SSL_R_NO_CIPHERS_SPECIFIED: .noSharedCipher
    case SSL_R_NO_SUITABLE_KEY_SHARE, SSL_R_NO_SHARED_GROUPS, SSL_R_NO_SUITABLE_GROUPS:
      .noSharedGroup
    case SSL_R_NO_SUITABLE_SIGNATURE_ALGORITHM, SSL_R_NO_SHARED_SIGNATURE_ALGORITHMS:
      .noSharedSignature
    case SSL_R_NO_APPLICATION_PROTOCOL: .noApplicationProtocol
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE: .clientCertificateMissing
    case SSL_R_CERTIFICATE_VERIFY_FAILED: .clientCertificateRefused
    case SSL_R_DECRYPTION_FAILED_OR_BAD_RECORD_MAC, SSL_R_DECRYPTION_FAILED, SSL_R_BAD_RECORD_TYPE,
      SSL_R_WRONG_VERSION_NUMBER, SSL_R_PACKET_LENGTH_TOO_LONG, SSL_R_ENCRYPTED_LENGTH_TOO_LONG,
      SSL_R_DATA_LENGTH_TOO_LONG, SSL_R_RECORD_TOO_SMALL:
      .badRecord
    case SSL_R_LIBRARY_BUG, Int32(ERR_R_INTERNAL_ERROR), Int32(ERR_R_MALLOC_FAILURE): .internalError
    default: .protocolViolation
    }
  }

  /// The alerts with which a client rejects the server's certificate (RFC 8446 §6.2).
  private static func reason(ofAlert alert: Int32) -> Reason {
    switch alert {
    case SSL_AD_UNKNOWN_CA: .unknownCA
    case SSL_AD_CERTIFICATE_EXPIRED: .certificateExpired
    case SSL_AD_BAD_CERTIFICATE, SSL_AD_UNSUPPORTED_CERTIFICATE, SSL_AD_CERTIFICATE_REVOKED,
      SSL_AD_CERTIFICATE_UNKNOWN:
      .certificateRefused
    default: .clientAlert
    }
  }

  private static func reason(ofVerification result: Int) -> Reason {
    switch Int32(truncatingIfNeeded: result) {
    case X509_V_ERR_CERT_HAS_EXPIRED, X509_V_ERR_CERT_NOT_YET_VALID: .clientCertificateExpired
    case X509_V_ERR_CERT_REVOKED: .clientCertificateRevoked
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
      X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN,
      X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT, X509_V_ERR_CERT_SIGNATURE_FAILURE,
      X509_V_ERR_CERT_UNTRUSTED:
      .clientCertificateUntrusted
    default: .clientCertificateRefused
    }
  }
}

// MARK: - Descriptions

extension TLSFailure {
  private var versionName: String {
    switch detail {
    case 0x0300: "SSL 3.0"
    case 0x0301: "TLS 1.0"
    case 0x0302: "TLS 1.1"
    case 0x0303: "TLS 1.2"
    default: "an unknown version"
    }
  }

  private var errorText: String { OpenSSLError(code: detail).text }

  private var verificationText: String {
    VerificationError(code: Int32(truncatingIfNeeded: detail)).description
  }
}

extension FirstRecord {
  fileprivate var failureReason: TLSFailure.Reason {
    switch self {
    case .httpRequest: .httpRequest
    case .proxyHeader: .proxyHeader
    case .notTLS: .notTLS
    }
  }
}
