import ArgumentParser
import TLS

/// TLS towards clients.
struct TLSOptions: ParsableArguments {
  @Option(
    "File with the certificate chain; a list, for ECDSA and RSA. (default: none, plain HTTP)",
    short: "c")
  var certPath: [InputFile] = []

  @Option(
    "File with the unencrypted private key; one for each --cert-path. (default: the certificate's "
      + "file)", short: "k")
  var keyPath: [InputFile] = []

  @Option("Mozilla's TLS guideline 6.0: intermediate allows TLS 1.2 and 1.3, modern only 1.3.")
  var tlsPolicy = Word(value: TLSPolicy.Name.intermediate)

  @Option("Minimum TLS version. (default: the policy's)")
  var tlsMin: ProtocolVersion?

  @Option("TLS 1.2 ciphers, by OpenSSL's or IANA's names. (default: the policy's)")
  var tlsCiphers: OpenSSLList?

  @Option("TLS 1.3 cipher suites, separated by colons or commas. (default: the policy's)")
  var tlsCiphersuites: OpenSSLList?

  @Option(
    "Key exchange groups, separated by colons or commas. With OpenSSL 3.5, those before a slash "
      + "are preferred even at the cost of a round trip. (default: "
      + "X25519MLKEM768/X25519:P-256:P-384, as far as OpenSSL has them)")
  var tlsGroups: OpenSSLList?

  @Option("Reload certificates, keys and other TLS files when they change.")
  var certWatch = Boolean(value: true)

  @Option(
    "Session ticket keys shared by several redirectors, in HAProxy's format; rotate them daily. "
      + "(default: generated, and rotated every 12 hours)")
  var ticketKeyFile: InputFile?

  @Option(
    "File that keeps generated ticket keys across restarts, so that clients resume their sessions; "
      + "put it under /run, not on a disk. (default: none)")
  var ticketKeyState: OutputFile?

  @Option("File with the CAs that sign client certificates. (default: none are requested)")
  var clientCa: InputFile?

  @Option("Whether a client needs a certificate signed by --client-ca.")
  var clientVerify = Word(value: ClientVerification.Mode.required)

  @Option("Maximum intermediate certificates between a client's certificate and --client-ca.")
  var clientDepth = Count<0, 32>(value: 4)

  @Option("File with a CRL from each CA that signs client certificates. (default: none)")
  var clientCrl: InputFile?

  var policy: TLSPolicy {
    var policy = TLSPolicy(tlsPolicy.value)
    if let tlsMin { policy.minimumVersion = tlsMin.value }
    policy.isMinimumVersionExplicit = tlsMin != nil
    if let tlsCiphers { policy.ciphers = tlsCiphers.value }
    if let tlsCiphersuites { policy.cipherSuites = tlsCiphersuites.value }
    policy.groups = tlsGroups?.value
    return policy
  }

  /// Nil without a certificate.
  func configuration() throws(CommandError) -> TLSConfiguration? {
    let keys = keyPath.isEmpty ? certPath.map { _ in nil } : keyPath.map(Optional.some)
    if certPath.count < keys.count { throw .usage(.keyPath, "needs --cert-path as well") }
    if certPath.count > keys.count { throw .usage(.certPath, "needs --key-path as well") }
    if certPath.isEmpty { return nil }
    let clients = clientCa.map { authorities in
      ClientVerification(
        mode: clientVerify.value, authoritiesPath: authorities.path,
        revocationListsPath: clientCrl?.path, depth: clientDepth.value)
    }
    return TLSConfiguration(
      credentials: zip(certPath, keys).map { .init(certificate: $0.path, key: $1?.path) },
      policy: policy, clients: clients, ticketKeyPath: ticketKeyFile?.path,
      ticketStatePath: ticketKeyFile == nil ? ticketKeyState?.path : nil)
  }
}
