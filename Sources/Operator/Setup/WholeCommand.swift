import Configuration

/// All that a run of set-up states about the service, whether it was typed, stored, or both.
struct WholeCommand {
  static let program = "vault-redirector-setup"

  var balancer: Balancer
  /// The values of `--pause`.
  var redirectors: [RedirectorName]
  var daemonArguments: [String]
  var variables: [String: String]

  init(_ arguments: SetupArguments, environment: [String: String]) throws(CommandError) {
    balancer = try arguments.requiredBalancer()
    redirectors = arguments.redirectors
    daemonArguments = arguments.daemonArguments
    // Other variables describe this process, and not the service.
    variables = environment.filter { name, _ in
      ["VAULT_", "BAO_", "CONSUL_"].contains(where: name.hasPrefix)
    }
  }

  var settings: Settings { Settings(arguments: daemonArguments, environment: variables) }
}
