import TLS

/// Starts OpenSSL without its exit handler, which would free memory that other threads still use.
/// Call this before anything uses OpenSSL, because libcurl would otherwise start OpenSSL with that
/// handler.
package func requireOpenSSL() throws(CommandError) {
  guard isOpenSSLStarted else {
    throw CommandError(
      exitCode: .configuration, message: "OpenSSL cannot start: check its openssl.cnf")
  }
}
