import COpenSSL

/// A key that encrypts session tickets. It consists of a name, an AES key and an HMAC-SHA256 key.
///
/// The layout is HAProxy's: a name of 16 bytes, the AES key, and the HMAC key; both keys have 16
/// bytes, or both have 32. The memory is wiped when the last reference is released, because an
/// attacker with the key could decrypt sessions that were resumed with its tickets.
///
/// `@unchecked` is safe because only `init` writes to the storage.
@safe
final class TicketKey: @unchecked Sendable {
  static let nameBytes = 16
  /// The size of a random key, with its name.
  static let randomBytes = 80

  // OpenSSL's ciphers for tickets. They are looked up once, because OpenSSL would otherwise do it
  // for each ticket. They are never changed and never freed.
  nonisolated(unsafe) private static let aes128 = unsafe EVP_CIPHER_fetch(nil, "AES-128-CBC", nil)
  nonisolated(unsafe) private static let aes256 = unsafe EVP_CIPHER_fetch(nil, "AES-256-CBC", nil)

  // Owned by this object: allocated and filled in `init`, then only read, and wiped and freed in
  // `deinit`.
  private let bytes: UnsafeMutableBufferPointer<UInt8>

  /// - Parameter source: 48 or 80 bytes; the result is nil for any other number.
  init?(_ source: Span<UInt8>) {
    guard source.count == 48 || source.count == 80 else { return nil }
    unsafe bytes = .allocate(capacity: source.count)
    for index in source.indices { unsafe bytes.initializeElement(at: index, to: source[index]) }
  }

  deinit {
    unsafe OPENSSL_cleanse(bytes.baseAddress, bytes.count)
    unsafe bytes.deallocate()
  }

  /// Creates a random key for AES-256.
  ///
  /// - Throws: `.library` if OpenSSL has no random bytes.
  static func random() throws(TLSError) -> TicketKey {
    startOpenSSL()
    let count = randomBytes
    var source = SecretBytes(capacity: count)
    // OpenSSL writes as many bytes as the capacity.
    _ = unsafe source.fill { unsafe RAND_priv_bytes($0, Int32(count)) == 1 ? count : -1 }
    guard let key = source.withBytes({ TicketKey($0) }) else {
      throw .library(
        reason:
          "no random bytes for a ticket key; check that each provider in openssl.cnf, such as "
          + "FIPS, is installed")
    }
    return key
  }

  func equals(_ other: TicketKey) -> Bool {
    // Both buffers have the number of bytes that is compared.
    unsafe bytes.count == other.bytes.count
      && CRYPTO_memcmp(bytes.baseAddress, other.bytes.baseAddress, bytes.count) == 0
  }

  /// Appends the bytes from which `init` makes this key again.
  func append(to target: inout SecretBytes) {
    for index in unsafe bytes.indices { target.append(unsafe bytes[index]) }
  }

  /// True if a ticket that begins with `name` was encrypted with this key. `nameBytes` bytes of
  /// `name` must be readable.
  func isNamed(_ name: UnsafePointer<UInt8>) -> Bool {
    unsafe CRYPTO_memcmp(bytes.baseAddress, name, Self.nameBytes) == 0
  }

  /// Writes the name of this key to `name`, where `nameBytes` bytes must be writable.
  func copyName(to name: UnsafeMutablePointer<UInt8>) {
    for index in 0..<Self.nameBytes { unsafe name[index] = bytes[index] }
  }

  /// Prepares OpenSSL's contexts to encrypt or decrypt one ticket.
  ///
  /// - Parameter iv: the initialisation vector, 16 bytes.
  /// - Returns: false if OpenSSL fails.
  func prepare(
    cipher: OpaquePointer?, mac: OpaquePointer?, iv: UnsafePointer<UInt8>, encrypts: Bool
  ) -> Bool {
    // `bytes` holds the name, and then the AES key and the HMAC key, which have equal lengths.
    guard let base = unsafe bytes.baseAddress else { return false }
    let keyBytes = unsafe bytes.count / 2 - Self.nameBytes / 2
    let key = unsafe base + Self.nameBytes
    let algorithm = unsafe keyBytes == 16 ? Self.aes128 : Self.aes256
    return unsafe copenssl_prepare_ticket(
      cipher, mac, algorithm, key, key + keyBytes, keyBytes, iv, encrypts ? 1 : 0) == 1
  }
}
