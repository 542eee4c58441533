import TLS

/// Call it before anything uses OpenSSL. Otherwise libcurl would initialise it, with an exit handler.
package func requireOpenSSL() throws(CommandError) {
  guard isOpenSSLStarted else {
    throw CommandError(
      exitCode: .configuration, message: "OpenSSL cannot start: check its openssl.cnf")
  }
}
