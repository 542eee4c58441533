import COpenSSL

/// An in-memory handshake with a client that offers the same groups as Go's TLS client. It shows
/// which key exchange group is negotiated, since the rules for that choice depend on OpenSSL's
/// version.
struct TrialHandshake {
  let credentials: [TLSCredentials]
  let policy: TLSPolicy

  /// - Returns: nil if the handshake fails.
  func negotiatedGroup(upTo version: TLSVersion) -> String? {
    // Create a separate context, because the real context's callbacks need a `SocketBIO`.
    // Everything created here is freed here, and the two sessions own the BIOs that connect them.
    guard let bare = unsafe SSL_CTX_new(TLS_method()) else { return "unknown" }
    defer { unsafe SSL_CTX_free(bare) }
    defer { ERR_clear_error() }
    // The client uses the first of these lists that OpenSSL accepts. `*` marks a group whose key
    // share is sent. OpenSSL before 3.5 rejects the first list, and with FIPS 140 also the second.
    let groupLists = ["*X25519MLKEM768:*X25519:", "X25519:", ""]
    // Policy and certificates were accepted by `TLSContext`, so only an allocation can fail.
    do {
      _ = try unsafe policy.install(in: bare)
      try unsafe TLSContext.install(credentials, in: bare)
    } catch {
      return "unknown"
    }
    unsafe copenssl_set_behaviour(bare)
    let server = unsafe SSL_new(bare)
    defer { unsafe SSL_free(server) }
    // Give the server its own list of suites. Otherwise it would use the context's list, which is
    // changed below for the client.
    _ = unsafe SSL_set_ciphersuites(server, policy.cipherSuites)
    for list in groupLists {
      let result = unsafe copenssl_set_groups(bare, list + "P-256:P-384:P-521")
      if result == 1 { break }
    }
    _ = unsafe copenssl_set_protocol_versions(bare, version.rawValue, version.rawValue)
    _ = unsafe SSL_CTX_set_ciphersuites(bare, OSSL_default_ciphersuites())
    let client = unsafe SSL_new(bare)
    defer { unsafe SSL_free(client) }
    guard unsafe copenssl_join(client, server) == 1 else { return "unknown" }
    // One more round than usual, for a HelloRetryRequest.
    for _ in 0..<3 {
      _ = unsafe SSL_connect(client)
      guard unsafe SSL_accept(server) == 1 else { continue }
      return unsafe TLSGroup(nid: copenssl_negotiated_group(server)).rawValue
    }
    return nil
  }
}
