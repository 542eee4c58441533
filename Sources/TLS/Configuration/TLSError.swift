package import Sys

/// Why the TLS files or the policy cannot be used. Most cases name the file or the option that is
/// wrong.
package enum TLSError: Error, Equatable, Sendable {
  case file(path: String, FileContents.Failure)
  /// The file has kept changing for ten seconds, so a reload has skipped it.
  case beingWritten(path: String)
  case empty(path: String)
  /// The file has no PEM block of the `expected` kind. `found` describes what it has instead.
  case notPEM(path: String, expected: String, found: String? = nil)
  /// A PEM block of the expected kind is truncated or corrupt.
  case damaged(path: String, reason: String)
  /// The key is encrypted, and a daemon cannot prompt for the password.
  case encryptedKey(path: String)
  /// The key belongs to no leaf in the certificate file. `hasMoreKeys` means that the key file has
  /// further keys, which were not tried. `hasNoLeaf` means that the certificate file has only CAs.
  case keyMismatch(
    certificatePath: String, keyPath: String, hasMoreKeys: Bool = false, hasNoLeaf: Bool = false)
  /// Two pairs have keys of the same type, but a context can serve only one key of each type.
  case sameKeyType(firstPath: String, secondPath: String, key: String)
  case ticketKeys(path: String, reason: String)
  /// OpenSSL's security level (2 or higher) rejects the leaf's key or signature.
  case tooWeak(path: String, reason: String)
  /// The security level rejects a certificate other than the leaf. Clients might not need that
  /// certificate.
  case weakChainCertificate(path: String, subject: String, serial: String, reason: String)
  case unusable(path: String, reason: String)
  /// A reload has rejected the new chain for this fault, and the old chain is still served.
  case worseThanServed(PairFault)
  case policy(option: String, value: String)
  /// A policy option lowers OpenSSL's security level below 2, or allows ciphers without
  /// authentication or encryption.
  case weakPolicy(option: String, value: String)
  /// OpenSSL is out of memory, or has a bug.
  case library(reason: String)

  /// The error for an OpenSSL call that can fail only for lack of memory or by a bug. Empties
  /// OpenSSL's error queue.
  static func fromErrorQueue() -> TLSError {
    .library(reason: OpenSSLError.takeFirst()?.text ?? "out of memory")
  }

  /// True if the file cannot be read (exit code 66). All other errors are about files or options
  /// that can be read but not used (exit code 78).
  package var isFileUnreadable: Bool {
    switch self {
    case .file(_, .unreadable), .file(_, .notRegular): true
    default: false
    }
  }

  package var path: String? {
    switch self {
    case .file(let path, _), .empty(let path), .beingWritten(let path),
      .notPEM(let path, _, _), .damaged(let path, _), .encryptedKey(let path),
      .keyMismatch(_, let path, _, _), .sameKeyType(_, let path, _),
      .weakChainCertificate(let path, _, _, _),
      .ticketKeys(let path, _), .tooWeak(let path, _), .unusable(let path, _):
      path
    case .worseThanServed, .policy, .weakPolicy, .library: nil
    }
  }
}

extension TLSError: CustomStringConvertible {
  /// Begins with the file or the option.
  package var description: String {
    switch self {
    case .file(let path, let failure): "\(redacted(path)): \(failure)"
    case .beingWritten(let path): "\(path): keeps changing"
    case .empty(let path): "\(path): is empty"
    case .notPEM(let path, let expected, let found):
      "\(path): contains no PEM \(expected)" + (found.map { ", but \($0)" } ?? "")
    case .damaged(let path, let reason): "\(path): is damaged: \(reason)"
    case .encryptedKey(let path):
      "\(path): the key is encrypted: decrypt it with `openssl pkey -in FILE -out NEW_FILE`"
    case .keyMismatch(let certificate, let key, _, hasNoLeaf: true):
      "\(key): has no certificate in \(certificate): that file has no leaf, only CAs; use the full "
        + "chain, which certbot calls fullchain.pem"
    case .keyMismatch(let certificate, let key, let hasMoreKeys, hasNoLeaf: false):
      "\(key): is not the key of any leaf certificate in \(certificate)"
        + (hasMoreKeys ? "; the file has several keys, and only the first is read" : "")
    case .sameKeyType(let first, let second, let key):
      "\(second): has a key of the same type as \(first) (\(key)): use one pair for each type"
    case .ticketKeys(let path, let reason): "\(redacted(path)): \(reason)"
    case .tooWeak(let path, let reason):
      "\(path): is too weak: \(reason); issue a stronger leaf, or check the security level in "
        + "openssl.cnf"
    case .weakChainCertificate(let path, let subject, let serial, let reason):
      "\(path): `\(subject)` (serial \(serial)) is too weak: \(reason); if clients do not need this "
        + "certificate, remove it from the file. Otherwise have the CA replace it, or check the "
        + "security level in openssl.cnf"
    case .unusable(let path, let reason): "\(path): cannot be used: \(reason)"
    case .worseThanServed(.noSharedName(let warning)):
      "\(warning); it is no renewal; if the names have changed, restart to serve it"
    case .worseThanServed(let fault): "\(fault)"
    case .policy(let option, let value):
      "\(option): \(openSSLVersionText()) does not accept `\(value)`"
    case .weakPolicy(let option, let value):
      "\(option): `\(value)` allows ciphers below security level 2, or without authentication"
    case .library(let reason): "OpenSSL: \(reason)"
    }
  }
}
