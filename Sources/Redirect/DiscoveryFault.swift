/// Why discovery finds no target. Commands test this value instead of a message's text, which may
/// be reworded.
package enum DiscoveryFault: Sendable {
  /// Consul has refused the token, or its ACLs may hide all nodes from a caller without a token.
  case consulToken
  /// This process may not open Consul's Unix socket.
  case consulSocketDenied
  /// The address given for Consul probably leads to Vault.
  case notConsul
  /// The seeds and their leader use http, and clients would come over https.
  case downgrade
  /// A node was probed with `http://` on a TLS port.
  case expectsTLS
  /// A node is outside `--allow-target`.
  case notAllowed
  /// A node's name has no address.
  case unresolvedName
  /// A node has not responded within `--probe-timeout`.
  case probeTimedOut
  /// No CAs are configured, and this host lacks the system's.
  case noCABundle
  /// A node's certificate lacks the name that the probe expects.
  case nameNotInCertificate
  /// A certificate in the chain of a node or of Consul has expired.
  case expiredCertificate
}
