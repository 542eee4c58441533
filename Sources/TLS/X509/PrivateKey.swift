import COpenSSL

/// A private key. OpenSSL wipes it when the last reference is released.
///
/// `@unchecked` is safe because only OpenSSL's caches inside a parsed key change, and OpenSSL locks
/// them. OpenSSL counts its references atomically.
@safe
final class PrivateKey: @unchecked Sendable {
  /// Valid as long as this object exists.
  let pointer: OpaquePointer

  init(owning pointer: OpaquePointer) {
    unsafe self.pointer = pointer
  }

  func isSame(as other: PrivateKey) -> Bool {
    // Keys of different types leave an error behind.
    defer { ERR_clear_error() }
    // OpenSSL only reads both keys, which their objects keep alive.
    return unsafe EVP_PKEY_eq(pointer, other.pointer) == 1
  }

  deinit {
    unsafe EVP_PKEY_free(pointer)
  }
}
