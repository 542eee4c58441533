import COpenSSL
import Glibc

/// Writes TLS records that OpenSSL would not send, with a session's keys: thousands of key updates,
/// records without content, warnings, renegotiations. After the first one, it must write all of the
/// client's records, because OpenSSL's sequence numbers no longer match.
///
/// Supports TLS 1.3 (RFC 8446 §5.2 and §7.3) and TLS 1.2 (RFC 5288 §3), both with AES-128-GCM and
/// SHA-256, which the server prefers.
@safe
final class RecordForge {
  /// RFC 8446 §5.1.
  enum ContentType: UInt8 {
    case alert = 21
    case handshake = 22
    case applicationData = 23
    case unassigned = 99
  }

  private let isTLS13: Bool
  private var secret: [UInt8]
  private var key: [UInt8] = []
  private var iv: [UInt8] = []
  private var sequence: UInt64 = 0
  // Owned: freed in `deinit`.
  private let cipher: OpaquePointer?

  /// - Parameters:
  ///   - secret: the client's traffic secret of TLS 1.3, or its write key (16 bytes) and
  ///     initialization vector (4 bytes) of TLS 1.2.
  ///   - sequence: the sequence number of the next record.
  init(secret: [UInt8], sequence: UInt64, isTLS13: Bool) {
    self.isTLS13 = isTLS13
    self.secret = secret
    unsafe cipher = unsafe EVP_CIPHER_CTX_new()
    if isTLS13 {
      deriveKeys()
    } else {
      key = Array(secret.prefix(16))
      iv = Array(secret.suffix(4))
    }
    self.sequence = sequence
  }

  deinit {
    unsafe EVP_CIPHER_CTX_free(cipher)
  }

  private func deriveKeys() {
    key = expand("key", 16)
    iv = expand("iv", 12)
    sequence = 0
  }

  /// HKDF-Expand-Label (RFC 8446 §7.1) with no context, for lengths up to 32.
  private func expand(_ label: String, _ length: UInt8) -> [UInt8] {
    let name = Array("tls13 \(label)".utf8)
    let information = [0, length, UInt8(name.count)] + name + [0, 1]
    return Array(Self.hmac(secret, information).prefix(Int(length)))
  }

  static func hmac(_ key: [UInt8], _ bytes: [UInt8]) -> [UInt8] {
    var digest = [UInt8](repeating: 0, count: 32)
    var count: UInt32 = 0
    // HMAC with SHA-256 writes 32 bytes. The lengths passed are those of the arrays.
    _ = unsafe HMAC(EVP_sha256(), key, Int32(key.count), bytes, bytes.count, &digest, &count)
    return digest
  }

  /// Returns a record with this content type and content.
  func record(_ type: ContentType, _ content: [UInt8], padding: Int = 0) -> [UInt8] {
    if isTLS13 { return record13(type.rawValue, content, padding: padding) }
    return record12(type.rawValue, content)
  }

  /// Returns application data in records of up to 16,000 bytes.
  func data(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
    var records: [UInt8] = []
    var rest = bytes
    while !rest.isEmpty {
      records += record(.applicationData, Array(rest.prefix(16_000)))
      rest = rest.dropFirst(16_000)
    }
    return records
  }

  func keyUpdate(requestsUpdate: Bool) -> [UInt8] {
    let message: [UInt8] = [24, 0, 0, 1, requestsUpdate ? 1 : 0]  // RFC 8446 §4.6.3
    let bytes = record(.handshake, message, padding: 38)
    // TLS 1.2 has no such message, so its keys stay the same.
    guard isTLS13 else { return bytes }
    secret = expand("traffic upd", 32)
    deriveKeys()
    return bytes
  }

  private func record13(_ type: UInt8, _ content: [UInt8], padding: Int) -> [UInt8] {
    let inner = content + [type] + [UInt8](repeating: 0, count: padding)
    let length = inner.count + 16
    let header: [UInt8] = [23, 3, 3, UInt8(length >> 8), UInt8(length & 0xFF)]
    var nonce = iv
    for index in 0..<8 {
      nonce[4 + index] ^= UInt8(truncatingIfNeeded: sequence >> (56 - 8 * index))
    }
    sequence += 1
    return header + encrypt(inner, nonce: nonce, additional: header)
  }

  private func record12(_ type: UInt8, _ content: [UInt8]) -> [UInt8] {
    let number = (0..<8).map { UInt8(truncatingIfNeeded: sequence >> (56 - 8 * $0)) }
    sequence += 1
    let additional = number + [type, 3, 3, UInt8(content.count >> 8), UInt8(content.count & 0xFF)]
    let length = content.count + 24
    let header = [type, 3, 3, UInt8(length >> 8), UInt8(length & 0xFF)]
    return header + number + encrypt(content, nonce: iv + number, additional: additional)
  }

  private func encrypt(_ bytes: [UInt8], nonce: [UInt8], additional: [UInt8]) -> [UInt8] {
    var ciphertext = [UInt8](repeating: 0, count: bytes.count + 16)
    var count: Int32 = 0
    // Each array has the length that AES-128-GCM reads or writes: a key of 16 bytes, a nonce of 12,
    // and an output as long as the input plus a tag of 16.
    _ = unsafe EVP_EncryptInit_ex(cipher, EVP_aes_128_gcm(), nil, key, nonce)
    _ = unsafe EVP_EncryptUpdate(cipher, nil, &count, additional, Int32(additional.count))
    unsafe ciphertext.withUnsafeMutableBufferPointer { buffer in
      _ = unsafe EVP_EncryptUpdate(cipher, buffer.baseAddress, &count, bytes, Int32(bytes.count))
      _ = unsafe EVP_EncryptFinal_ex(cipher, buffer.baseAddress, &count)
      let tag = unsafe buffer.baseAddress.map { unsafe $0 + bytes.count }
      _ = unsafe EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, 16, tag)
    }
    return ciphertext
  }
}
