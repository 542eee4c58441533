import COpenSSL

/// A private key. OpenSSL wipes it when the last reference is released.
///
/// `@unchecked` is safe because nothing changes a key after it is parsed but OpenSSL's caches in
/// it, which OpenSSL locks. OpenSSL counts its references atomically.
@safe
final class PrivateKey: @unchecked Sendable {
  /// Valid as long as this object exists.
  let pointer: OpaquePointer

  init(owning pointer: OpaquePointer) {
    unsafe self.pointer = pointer
  }

  deinit {
    unsafe EVP_PKEY_free(pointer)
  }
}
