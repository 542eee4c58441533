import TLS

/// Starts OpenSSL without its exit handler; see `startOpenSSL`. Call this before anything uses
/// OpenSSL, or libcurl would start it with that handler.
package func requireOpenSSL() throws(CommandError) {
  guard isOpenSSLStarted else {
    throw CommandError(
      exitCode: .configuration, message: "OpenSSL cannot start: check its openssl.cnf")
  }
}
