import ArgumentParser
import TLS

/// The TLS options for connections with clients. The options for the certificate and its key are in
/// `InheritedOptions`.
struct TLSOptions: ParsableArguments {
  @Option(
    help: "Mozilla's TLS guideline 6.0: intermediate allows TLS 1.2 and 1.3, modern 1.3 alone.")
  var tlsPolicy = TLSPolicy.Name.intermediate

  @Option(help: "Oldest TLS version to accept. (default: the policy's)")
  var tlsMin: TLSVersion?

  @Option(
    help: ArgumentHelp(
      "Ciphers of TLS 1.2 in OpenSSL's notation. (default: the policy's)", valueName: "list"))
  var tlsCiphers: String?

  @Option(
    help: ArgumentHelp(
      "Cipher suites of TLS 1.3, separated by colons. (default: the policy's)", valueName: "list"))
  var tlsCiphersuites: String?

  @Option(
    help: ArgumentHelp(
      "Key exchange groups, separated by colons. With OpenSSL 3.5, those before a slash win even "
        + "if that takes another round trip. (default: X25519MLKEM768/X25519:P-256:P-384, "
        + "as far as OpenSSL has them)", valueName: "list"))
  var tlsGroups: String?

  @Option(help: "Load certificates, keys and other TLS files again when they are replaced.")
  var certWatch = Switch.on

  @Option(
    help: ArgumentHelp(
      "Session ticket keys that several redirectors share, in HAProxy's format; replace them every "
        + "day. (default: keys of its own, new every 12 hours)", valueName: "file"),
    completion: .file())
  var ticketKeyFile: String?

  @Option(
    help: ArgumentHelp(
      "File that keeps its own session ticket keys over a restart, so that clients resume their "
        + "sessions; put it below /run, not on a disk. (default: none)", valueName: "file"),
    completion: .file())
  var ticketKeyState: String?

  @Option(
    help: ArgumentHelp(
      "PEM file with the CAs that sign client certificates. (default: clients are asked for none)",
      valueName: "file"),
    completion: .file())
  var clientCa: String?

  @Option(help: "Whether a client needs a certificate signed by --client-ca.")
  var clientVerify = ClientVerification.Mode.required

  @Option(
    help: "Maximum intermediate certificates between a client's own and --client-ca.", in: 0...32)
  var clientDepth = 4

  @Option(
    help: ArgumentHelp(
      "PEM file with revocation lists, one of each CA that signs client certificates. "
        + "(default: none)", valueName: "file"),
    completion: .file())
  var clientCrl: String?

  @Flag(
    help: """
      Check all options, files and addresses, print the TLS settings that would be in force, and \
      exit: 0, or 78 if something is wrong.
      """)
  var checkConfig = false
}

extension TLSPolicy.Name: ExpressibleByArgument {}

extension ClientVerification.Mode: ExpressibleByArgument {}

extension TLSVersion: ExpressibleByArgument {
  init?(argument: String) {
    self.init(label: argument)
  }

  static var allValueStrings: [String] { allCases.map(\.label) }

  /// No descriptions, because the values explain themselves.
  static var allValueDescriptions: [String: String] { [:] }
}

extension TLSConfiguration {
  /// Reads the TLS options; nil if no certificate is configured, so that the port serves plain
  /// HTTP.
  ///
  /// - Throws: wrong use, with the name of the option.
  init?(_ options: Options) throws(StartupError) {
    let (certificates, keys) = (options.inherited.certPath, options.inherited.keyPath)
    if certificates.count < keys.count { throw .usage("--key-path", "needs --cert-path as well") }
    if certificates.count > keys.count { throw .usage("--cert-path", "needs --key-path as well") }
    if certificates.isEmpty { return nil }
    let tls = options.tls
    var policy = TLSPolicy(tls.tlsPolicy)
    if let version = tls.tlsMin { policy.minimumVersion = version }
    if let ciphers = tls.tlsCiphers { policy.ciphers = ciphers }
    if let suites = tls.tlsCiphersuites { policy.cipherSuites = suites }
    policy.groups = tls.tlsGroups
    self.init(
      credentials: zip(certificates, keys).map { .init(certificate: $0, key: $1) },
      policy: policy, clients: ClientVerification(tls), ticketKeyPath: tls.ticketKeyFile,
      ticketStatePath: tls.ticketKeyState)
  }

  /// The options that name the file: more than one if a file contains both certificate and key.
  fileprivate func options(naming path: String) -> String {
    let named: [(option: String, isIt: Bool)] = [
      ("--cert-path", credentials.contains { $0.certificate == path }),
      ("--key-path", credentials.contains { $0.key == path }),
      ("--client-ca", clients?.authoritiesPath == path),
      ("--client-crl", clients?.revocationListsPath == path),
      ("--ticket-key-file", ticketKeyPath == path),
    ]
    return named.filter(\.isIt).map(\.option).joined(separator: ", ")
  }
}

extension ClientVerification {
  /// Reads the options for client certificates; nil if clients are not asked for one.
  fileprivate init?(_ options: TLSOptions) {
    guard let authorities = options.clientCa else { return nil }
    self.init(
      mode: options.clientVerify, authoritiesPath: authorities,
      revocationListsPath: options.clientCrl, depth: options.clientDepth)
  }
}

extension StartupError {
  /// The error for a file or a policy that TLS cannot use, with the option that names it.
  init(tls error: TLSError, in configuration: TLSConfiguration) {
    let options = error.path.map { configuration.options(naming: $0) + ": " } ?? ""
    self.init(
      exitCode: error.isFileUnreadable ? .noInput : .configuration, message: "\(options)\(error)")
  }
}
