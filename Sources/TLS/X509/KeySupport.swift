/// How many of the common clients (curl, Go, Java and Python) accept a type of key. A type that is
/// not listed here counts as unsupported.
enum KeySupport {
  case all, some, none

  /// - Parameter key: as in `CertificateFacts`.
  init(key: String) {
    self =
      switch key {
      case _ where key.hasPrefix("RSA "): .all
      case "ECDSA P-256", "ECDSA P-384", "ECDSA P-521", "ED25519": .all
      case "RSASSA-PSS", "ECDSA secp224r1": .some
      default: .none
      }
  }
}
