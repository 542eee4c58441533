import COpenSSL

/// The TLS versions and algorithms that the server offers: Mozilla's guidelines 6.0, or the
/// operator's own lists.
package struct TLSPolicy: Equatable, Sendable {
  package enum Name: String, CaseIterable, Sendable {
    /// Mozilla's "intermediate": TLS 1.2 and 1.3.
    case intermediate
    /// Mozilla's "modern": only TLS 1.3.
    case modern
  }

  /// The oldest version that the server accepts; the newest is always TLS 1.3.
  package var minimumVersion: TLSVersion
  /// Whether the operator has set `minimumVersion` with `--tls-min`.
  package var isMinimumVersionExplicit = false
  /// TLS 1.2 ciphers in OpenSSL's notation or by their IANA names, the preferred one first.
  package var ciphers: String
  /// TLS 1.3 cipher suites, the preferred one first.
  package var cipherSuites: String
  /// Key exchange groups, the preferred one first. Nil selects each of `mozillasGroups` that this
  /// OpenSSL supports.
  package var groups: String?

  /// One of Mozilla's policies: only ephemeral ECDH and authenticated encryption.
  ///
  /// AES-128 comes first because it and its hash are the cheapest. A client without AES in hardware
  /// prefers ChaCha20, and the server honours that preference.
  package init(_ name: Name) {
    minimumVersion = name == .modern ? .tls13 : .tls12
    ciphers = """
      ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:\
      ECDHE-ECDSA-AES256-GCM-SHA384:ECDHE-RSA-AES256-GCM-SHA384:\
      ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305
      """
    cipherSuites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
  }

  package static let intermediate = TLSPolicy(.intermediate)

  /// The key exchange groups that Mozilla recommends. X25519MLKEM768 is post-quantum and needs
  /// OpenSSL 3.5. X25519 is unavailable if OpenSSL allows only approved algorithms (FIPS 140).
  private static let mozillasGroups = ["X25519MLKEM768", "X25519", "prime256v1", "secp384r1"]
  /// The lowest OpenSSL security level that the server allows, whatever a cipher list says.
  private static let securityLevelMin: Int32 = 2

  var identity: String {
    [minimumVersion.label, ciphers, cipherSuites, groups ?? ""].joined(separator: " ")
  }

  private var cipherItems: [Substring] { ciphers.split { ":, ;".contains($0) } }

  /// Translates an IANA name in an item of a cipher list to OpenSSL's name. Vault's
  /// `tls_cipher_suites` uses IANA names, which OpenSSL accepts only from 3.2 on.
  private static func openSSLItem(_ item: Substring) -> String {
    let name = item.drop(while: "!-+".contains)
    // Vault also accepts Go's names for the ChaCha20 suites, which lack the suffix `_SHA256`.
    let ianaName = name.hasSuffix("_POLY1305") ? name + "_SHA256" : name
    // OpenSSL returns a constant, null-terminated string.
    let found = unsafe String(cString: OPENSSL_cipher_name(String(ianaName)))
    return found == "(NONE)" ? String(item) : item.dropLast(name.count) + found
  }

  /// A warning for each name in the operator's lists that selects no cipher. OpenSSL ignores such a
  /// name, unless the whole list selects nothing. Exclusions such as `!RC4` are not checked,
  /// because they may name ciphers that this OpenSSL no longer has.
  var unknownCiphers: [TLSWarning] {
    if ciphers == Self.intermediate.ciphers, cipherSuites == Self.intermediate.cipherSuites {
      return []
    }
    // The context is used only here, and OpenSSL copies the names.
    guard let context = unsafe SSL_CTX_new(TLS_server_method()) else { return [] }
    defer { unsafe SSL_CTX_free(context) }
    defer { ERR_clear_error() }
    let names = cipherItems.filter { $0.first.map("!-+@".contains) == false }
    let unknownTLS12 = names.filter {
      unsafe SSL_CTX_set_cipher_list(context, Self.openSSLItem($0)) != 1
    }
    let unknownTLS13 = cipherSuites.split(separator: ":").filter { name in
      unsafe SSL_CTX_set_ciphersuites(context, String(name)) != 1
        || !Cipher.all(in: context).contains(where: \.isTLS13)
    }
    return unknownTLS12.map { .unknownCipher(option: "--tls-ciphers", name: String($0)) }
      + unknownTLS13.map { .unknownCipher(option: "--tls-ciphersuites", name: String($0)) }
  }

  /// Whether the default minimum version allows TLS 1.2 although the host's openssl.cnf does not.
  var overridesHostMinimum: Bool {
    guard minimumVersion == .tls12, !isMinimumVersionExplicit else { return false }
    // The context is used only here.
    guard let context = unsafe SSL_CTX_new(TLS_server_method()) else { return false }
    defer { unsafe SSL_CTX_free(context) }
    // The policy overrides `MinProtocol` in openssl.cnf, but not `Protocol = -TLSv1.2`.
    let isDisabled = unsafe copenssl_is_version_disabled(context, TLSVersion.tls12.rawValue) == 1
    let hostMinimum = unsafe copenssl_minimum_version(context)
    return hostMinimum == TLSVersion.tls13.rawValue && !isDisabled
  }

  /// Applies this policy to `context`, and changes no other setting.
  ///
  /// - Returns: the key exchange groups in effect, in OpenSSL's notation.
  /// - Throws: `.policy` or `.weakPolicy`, with the option whose value cannot be used.
  func install(in context: OpaquePointer) throws(TLSError) -> String {
    ERR_clear_error()
    defer { ERR_clear_error() }
    // OpenSSL copies all strings.
    let oldest = minimumVersion.rawValue
    let newest = TLSVersion.tls13.rawValue
    guard unsafe copenssl_set_protocol_versions(context, oldest, newest) == 1 else {
      throw .policy(option: "--tls-min", value: minimumVersion.label)
    }
    // A stricter level from the system's openssl.cnf stays in effect.
    if unsafe SSL_CTX_get_security_level(context) < Self.securityLevelMin {
      unsafe SSL_CTX_set_security_level(context, Self.securityLevelMin)
    }
    let cipherList = cipherItems.map(Self.openSSLItem).joined(separator: ":")
    guard unsafe SSL_CTX_set_cipher_list(context, cipherList) == 1 else {
      throw .policy(option: "--tls-ciphers", value: ciphers)
    }
    // Check the level again: `@SECLEVEL=0` in the cipher list lowers it, and can allow ciphers
    // without authentication.
    guard unsafe SSL_CTX_get_security_level(context) >= Self.securityLevelMin,
      unsafe !Cipher.all(in: context).contains(where: \.isAnonymousOrUnencrypted)
    else { throw .weakPolicy(option: "--tls-ciphers", value: ciphers) }
    // Require a TLS 1.3 suite. OpenSSL also accepts an empty list, or only TLS 1.2 names, and then
    // every TLS 1.3 handshake fails.
    guard unsafe SSL_CTX_set_ciphersuites(context, cipherSuites) == 1,
      unsafe Cipher.all(in: context).contains(where: \.isTLS13)
    else {
      throw .policy(option: "--tls-ciphersuites", value: cipherSuites)
    }
    if let groups {
      if unsafe copenssl_set_groups(context, groups) == 1 { return groups }
      throw .policy(option: "--tls-groups", value: groups)
    }
    // OpenSSL rejects a whole list if it does not know one name in it, so each name is tried alone.
    let known = Self.mozillasGroups.filter { unsafe copenssl_set_groups(context, $0) == 1 }
    // A slash after the post-quantum group makes the server choose that group whenever the client
    // supports it. If the client sent a key share only for another group, this costs a round trip
    // (SSL_CTX_set1_groups_list(3)).
    let separated = known.map { $0 + ($0 == TLSGroup.x25519MLKEM768.rawValue ? "/" : ":") }
    let list = String(separated.joined().dropLast())
    if !known.isEmpty, unsafe copenssl_set_groups(context, list) == 1 { return list }
    throw .policy(option: "--tls-groups", value: Self.mozillasGroups.joined(separator: ":"))
  }
}

package enum TLSVersion: Int32, Comparable, Sendable, CaseIterable {
  case tls12 = 0x0303
  case tls13 = 0x0304

  /// `1.2` or `1.3`, as in metrics, logs and options.
  package var label: String {
    switch self {
    case .tls12: "1.2"
    case .tls13: "1.3"
    }
  }

  package init?(label: String) {
    guard let version = Self.allCases.first(where: { $0.label == label }) else { return nil }
    self = version
  }

  package static func < (left: TLSVersion, right: TLSVersion) -> Bool {
    left.rawValue < right.rawValue
  }
}

/// The key exchange groups that metrics and the log distinguish. The raw value is the label.
package enum TLSGroup: String, CaseIterable, Sendable {
  case x25519MLKEM768 = "X25519MLKEM768"
  case p256MLKEM768 = "SecP256r1MLKEM768"
  case x25519 = "X25519"
  case p256 = "P-256"
  case p384 = "P-384"
  case other

  /// - Parameter nid: as SSL_get_negotiated_group(3) returns it.
  init(nid: Int32) {
    self =
      switch nid {
      case TLSEXT_nid_unknown | 0x11EC: .x25519MLKEM768
      case TLSEXT_nid_unknown | 0x11EB: .p256MLKEM768
      case NID_X25519: .x25519
      case NID_X9_62_prime256v1: .p256
      case NID_secp384r1: .p384
      default: .other
      }
  }
}

/// A cipher suite. Its pointer is always safe to use: OpenSSL's `SSL_CIPHER` objects are static.
@safe
struct Cipher {
  private let pointer: OpaquePointer

  /// All ciphers that `context` offers, the preferred one first.
  static func all(in context: OpaquePointer) -> [Cipher] {
    // The context owns the stack and its ciphers.
    unsafe elements(of: SSL_CTX_get_ciphers(context)).map { unsafe Cipher(pointer: $0) }
  }

  var isTLS13: Bool { unsafe SSL_CIPHER_get_kx_nid(pointer) == NID_kx_any }

  /// True for ephemeral ECDH with authenticated encryption, which every suite of TLS 1.3 has.
  var isInMozillasPolicy: Bool {
    let exchange = unsafe SSL_CIPHER_get_kx_nid(pointer)
    return unsafe SSL_CIPHER_is_aead(pointer) == 1
      && (exchange == NID_kx_ecdhe || exchange == NID_kx_any)
  }

  /// True if the server authenticates with an RSA key; false for an elliptic curve key.
  var isForRSA: Bool { unsafe SSL_CIPHER_get_auth_nid(pointer) == NID_auth_rsa }

  var isAnonymousOrUnencrypted: Bool {
    unsafe SSL_CIPHER_get_auth_nid(pointer) == NID_auth_null
      || SSL_CIPHER_get_cipher_nid(pointer) == NID_undef
  }

  /// OpenSSL returns a constant, null-terminated string.
  var name: String { unsafe String(cString: SSL_CIPHER_get_name(pointer)) }
}
