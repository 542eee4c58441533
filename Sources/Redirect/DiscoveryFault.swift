/// A cause that commands decide by. Its message may be reworded, so nobody searches that.
package enum DiscoveryFault: Sendable {
  /// Consul has refused the token, or shows no node to a caller without one.
  case consulToken
  /// Consul's address is probably Vault's.
  case notConsul
  /// The seeds and their leader use http, and clients would come over https.
  case downgrade
  /// A node was probed with `http://` on a TLS port.
  case expectsTLS
  /// A node is outside `--allow-target`.
  case notAllowed
}
