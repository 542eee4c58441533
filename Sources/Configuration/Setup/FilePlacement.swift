import Sys

/// Where the service finds the files that the settings name. A file stays where it is if the
/// service can read it there, so that whatever renews it keeps working. Any other is copied.
///
/// The certificate always goes to `SetupHost.directory`, where the rotation command and the renewal
/// hooks replace it.
struct FilePlacement {
  static let chainPath = "\(SetupHost.directory)/chain.pem"
  static let keyPath = "\(SetupHost.directory)/key.pem"

  /// The name of the copy, by flag and by variable.
  private static let copiesOfFlags: [OptionKey: String] = [
    .certPath: "other-chain.pem", .keyPath: "other-key.pem", .vaultCacert: "ca.pem",
    .clientCa: "client-ca.pem", .clientCrl: "client-crl.pem", .ticketKeyFile: "ticket-keys",
  ]
  private static let copiesOfVariables = [
    "VAULT_CACERT": "ca.pem", "BAO_CACERT": "ca.pem",
    "VAULT_CLIENT_CERT": "vault-client.pem", "BAO_CLIENT_CERT": "vault-client.pem",
    "VAULT_CLIENT_KEY": "vault-client-key.pem", "BAO_CLIENT_KEY": "vault-client-key.pem",
    "CONSUL_CACERT": "consul-ca.pem", "CONSUL_CLIENT_CERT": "consul-client.pem",
    "CONSUL_CLIENT_KEY": "consul-client-key.pem", "CONSUL_HTTP_TOKEN_FILE": "consul-token",
  ]

  /// The first certificate and its key, unless they are in place.
  private(set) var pair: (chain: String, key: String)?
  private(set) var copies: [ManagedFile] = []
  private let host: SetupHost

  init(host: SetupHost) {
    self.host = host
  }

  /// The values that the service gets for `--cert-path` and `--key-path`.
  mutating func place(
    chains: [String], keys: [String]
  ) throws(StartupError) -> (chains: [String], keys: [String]) {
    guard let chain = chains.first else { return ([], []) }
    let keys = keys.isEmpty ? chains : keys
    let isInPlace = [chain, keys[0]].allSatisfy {
      $0.hasPrefix(SetupHost.directory + "/") && host.isReadableByService($0)
    }
    var placed = (chains: [chain], keys: [keys[0]])
    if !isInPlace {
      pair = (chain, keys[0])
      placed = ([Self.chainPath], [Self.keyPath])
    }
    for (chain, key) in zip(chains, keys).dropFirst() {
      placed.chains.append(try place(chain, of: .certPath))
      placed.keys.append(try place(key, of: .keyPath))
    }
    // A key in its certificate's file needs no flag.
    return placed.chains == placed.keys ? (placed.chains, []) : placed
  }

  /// The value that the service gets for a flag, which need not name a file.
  mutating func place(_ value: String, of key: OptionKey) throws(StartupError) -> String {
    if [.stateFile, .ticketKeyState].contains(key), !value.hasPrefix("/") {
      throw .usage(key, "the service needs an absolute path")
    }
    return try place(value, as: Self.copiesOfFlags[key], namedBy: key.name)
  }

  /// The same for a variable of the Consul or Vault CLI.
  mutating func place(_ value: String, ofVariable name: String) throws(StartupError) -> String {
    if name.hasSuffix("_CAPATH"), !host.isReadableByService(value) {
      throw .usage(name, "the service cannot read this directory; name a file with the CAs instead")
    }
    return try place(value, as: Self.copiesOfVariables[name], namedBy: name)
  }

  private mutating func place(
    _ value: String, as copyName: String?, namedBy name: String
  ) throws(StartupError) -> String {
    guard let copyName, !host.isReadableByService(value) else { return value }
    let path = "\(SetupHost.directory)/\(copyName)"
    if copies.contains(where: { $0.path == path }) {
      throw .usage(name, "set-up copies two certificates at most; put the others in place yourself")
    }
    copies.append(ManagedFile(path: path, content: .copy(value), affects: .service))
    return path
  }
}
