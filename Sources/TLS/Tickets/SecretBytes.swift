import COpenSSL

/// A secret in memory of a fixed size, which is wiped when the value is destroyed.
///
/// The memory cannot grow, so no old copy of the secret is left behind. The value cannot be copied,
/// so there is one place to wipe.
@safe
struct SecretBytes: ~Copyable {
  // Owned by this value: allocated in `init`, wiped and freed in `deinit`. The first `count` bytes
  // are initialized.
  private let storage: UnsafeMutableBufferPointer<UInt8>
  private(set) var count = 0

  init(capacity: Int) {
    unsafe storage = .allocate(capacity: capacity)
  }

  deinit {
    unsafe OPENSSL_cleanse(storage.baseAddress, storage.count)
    unsafe storage.deallocate()
  }

  mutating func append(_ byte: UInt8) {
    precondition(unsafe count < storage.count, "a secret exceeds its capacity")
    unsafe storage.initializeElement(at: count, to: byte)
    count += 1
  }

  func withBytes<Result: ~Copyable, Failure: Error>(
    _ body: (Span<UInt8>) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    // The storage is initialized up to `count`, and lives as long as this value.
    let bytes = unsafe UnsafeBufferPointer(rebasing: storage[..<count])
    return try body(unsafe Span(_unsafeElements: bytes))
  }

  /// Replaces the secret by the bytes that `write` writes, at most `capacity` bytes from the start
  /// of the memory.
  ///
  /// - Parameter write: returns the number of bytes it has written, or a negative number if it
  ///   failed.
  /// - Returns: the result of `write`.
  mutating func fill(_ write: (UnsafeMutablePointer<UInt8>) -> Int) -> Int {
    guard let start = unsafe storage.baseAddress else { return 0 }
    let written = unsafe write(start)
    precondition(unsafe written <= storage.count, "a secret exceeds its capacity")
    count = max(0, written)
    return written
  }
}

extension SecretBytes {
  /// Decodes standard base64 with padding (RFC 4648 §4), ignoring white space. Returns nil for any
  /// other text.
  ///
  /// This is not an `init?`, because an optimized Swift 6.3.1 build miscompiles an `init?` that
  /// assigns to a noncopyable `self`: it returns nil.
  static func decoding(base64 text: Span<UInt8>) -> SecretBytes? {
    // Reject a dash here, because OpenSSL would stop decoding at it and report success.
    if text.find("-") != nil { return nil }
    var bytes = SecretBytes(capacity: text.count + 3)
    // OpenSSL reads within the span, and writes at most 3 bytes for each 4 that it reads. Its
    // decoder keeps a line of the secret text, so `WipedMemory` wipes what OpenSSL frees.
    let count = unsafe bytes.fill { target in
      unsafe text.withUnsafeBufferPointer { source in
        WipedMemory.during {
          unsafe Int(copenssl_decode_base64(target, source.baseAddress, Int32(source.count)))
        }
      }
    }
    if count <= 0 { return nil }
    return bytes
  }
}
