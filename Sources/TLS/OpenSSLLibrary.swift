import COpenSSL
import Glibc
import Synchronization
import Sys

// The `TLS` module wraps OpenSSL for the rest of the program. This file has the process-wide parts:
// starting the library, wiping its memory, and reading its errors. The folder `Session/` serves one
// connection, with a context that `Configuration/` builds and `Reload/` replaces. `X509/` parses
// and judges certificates, and `Outbound/` is for connections to Consul and the nodes.

/// The version of the OpenSSL library in use, as `--version` prints it: `OpenSSL 3.0.19 27 Jan
/// 2026`. It can differ from the version that the program was compiled with.
package func openSSLVersionText() -> String {
  // OpenSSL returns a constant, null-terminated string.
  unsafe String(cString: OpenSSL_version(OPENSSL_VERSION))
}

/// The major version of the OpenSSL library in use. Each one has an ABI of its own.
package var openSSLMajorVersion: Int { Int(OPENSSL_version_major()) }

/// Starts OpenSSL without its exit handler. That handler would free memory that workers and
/// discovery still use while another thread calls `exit`.
///
/// Only the first start of OpenSSL in a process can disable the handler. The program therefore
/// calls this function before anything else can start OpenSSL. This module calls it too, in case
/// the program does not.
package func startOpenSSL() {
  precondition(isOpenSSLStarted, "OpenSSL could not be started")
}

/// Starts OpenSSL as `startOpenSSL` does; false if that fails, as with a wrong openssl.cnf.
package let isOpenSSLStarted: Bool = {
  WipedMemory.install()
  // Ciphers are fetched from providers. Registering their legacy names would only slow the start.
  let options = OPENSSL_INIT_NO_ATEXIT | OPENSSL_INIT_NO_ADD_ALL_CIPHERS
  return OPENSSL_init_ssl(UInt64(options), nil) == 1
}()

/// The SHA-256 digest; empty if openssl.cnf disables SHA-256, in which case TLS cannot work either.
func sha256(_ bytes: Span<UInt8>) -> [UInt8] {
  startOpenSSL()
  var digest = [UInt8](repeating: 0, count: 32)
  // OpenSSL reads within the span, and writes 32 bytes.
  let isDone = unsafe bytes.withUnsafeBytes { source in
    unsafe EVP_Digest(source.baseAddress, source.count, &digest, nil, EVP_sha256(), nil) == 1
  }
  return isDone ? digest : []
}

/// The SHA-256 digest in hexadecimal, as sha256sum(1) prints it.
package func sha256Text(_ bytes: Span<UInt8>) -> String {
  hexadecimal(sha256(bytes))
}

/// Wipes the memory that OpenSSL frees while it reads a key. Its decoders would otherwise leave a
/// line of the PEM text and the whole DER form of the key in freed memory. A failed session is
/// wiped too, because its buffer may hold a token.
enum WipedMemory {
  /// How many calls of `during` are running. While it is not 0, the memory that other threads free
  /// is wiped too.
  private static let activeScopes = Atomic<Int>(0)

  /// Replaces OpenSSL's allocator by the C library's, with wiping. Call it before any other use of
  /// OpenSSL. A later call has no effect (CRYPTO_set_mem_functions(3)): OpenSSL works, but nothing
  /// is wiped.
  static func install() {
    // The arguments replace malloc, realloc and free, and behave as malloc(3) specifies. Nil keeps
    // OpenSSL's own wrapper of malloc. OpenSSL expects null for a size of 0.
    _ = unsafe CRYPTO_set_mem_functions(
      nil,
      { pointer, size, _, _ in unsafe WipedMemory.resize(pointer, to: size) },
      { pointer, _, _ in unsafe WipedMemory.release(pointer) })
  }

  /// Runs `body`, and wipes all memory that OpenSSL frees meanwhile.
  static func during<Result>(_ body: () -> Result) -> Result {
    activeScopes.add(1, ordering: .relaxed)
    defer { activeScopes.subtract(1, ordering: .relaxed) }
    return body()
  }

  private static func release(_ pointer: UnsafeMutableRawPointer?) {
    // OpenSSL passes null, or memory from malloc that it no longer uses.
    guard let pointer = unsafe pointer else { return }
    if activeScopes.load(ordering: .relaxed) == 0 { return unsafe free(pointer) }
    unsafe wipeAndFree(pointer)
  }

  /// Not inlined, so that `release` needs no stack frame. A handshake calls `release` 700 times.
  @inline(never)
  private static func wipeAndFree(_ pointer: UnsafeMutableRawPointer) {
    // The owner may write to all bytes that malloc returned until it frees them.
    unsafe explicit_bzero(pointer, malloc_usable_size(pointer))
    unsafe free(pointer)
  }

  private static func resize(
    _ pointer: UnsafeMutableRawPointer?, to size: Int
  ) -> UnsafeMutableRawPointer? {
    guard let pointer = unsafe pointer else { return size == 0 ? nil : unsafe malloc(size) }
    if size == 0 {
      unsafe release(pointer)
      return nil
    }
    if activeScopes.load(ordering: .relaxed) == 0 { return unsafe realloc(pointer, size) }
    // Avoid realloc(3), which could move the memory and leave the old bytes unwiped.
    guard let new = unsafe malloc(size) else { return nil }
    unsafe new.copyMemory(from: pointer, byteCount: min(size, malloc_usable_size(pointer)))
    unsafe release(pointer)
    return unsafe new
  }
}

/// One entry of OpenSSL's per-thread error queue. `code` packs a library number and a reason.
struct OpenSSLError: Equatable {
  let code: UInt

  /// Returns the earliest error, which caused the later ones, and empties the queue; nil if the
  /// queue was empty.
  static func takeFirst() -> OpenSSLError? {
    let code = ERR_get_error()
    ERR_clear_error()
    return code == 0 ? nil : OpenSSLError(code: code)
  }

  var library: Int32 { ERR_GET_LIB(code) }
  var reason: Int32 { ERR_GET_REASON(code) }

  /// True if OpenSSL is out of memory or has a bug; neither a peer nor a file can cause this.
  var isFatal: Bool { Int(reason) & (ERR_RFLAG_FATAL) != 0 }

  var text: String {
    // OpenSSL returns a constant, null-terminated string, or nil.
    guard let reason = unsafe ERR_reason_error_string(code) else {
      return "error \(String(code, radix: 16))"
    }
    return unsafe String(cString: reason)
  }
}
