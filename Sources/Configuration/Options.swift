import ArgumentParser
import TLS

/// All options. The groups are the topics of `--help`, the manual page and docs/configuration.md.
struct Options: ParsableCommand {
  @OptionGroup(title: "Listeners") var listeners: ListenerOptions
  @OptionGroup(title: "TLS") var tls: TLSOptions
  @OptionGroup(title: "Consul") var consul: ConsulOptions
  @OptionGroup(title: "Probes") var probes: ProbeOptions
  @OptionGroup(title: "Redirect target") var redirect: RedirectOptions
  @OptionGroup(title: "Passthrough") var passthrough: PassthroughOptions
  @OptionGroup(title: "Failover") var failover: FailoverOptions
  @OptionGroup(title: "Limits") var limits: LimitOptions
  @OptionGroup(title: "Timeouts") var timeouts: TimeoutOptions
  @OptionGroup(title: "Shutdown") var shutdown: ShutdownOptions
  @OptionGroup(title: "Logging") var logging: LogOptions
  @OptionGroup(title: "Commands") var commands: CommandOptions

  /// TLS towards clients; nil without a certificate.
  func tlsConfiguration(_ settings: Settings) throws(CommandError) -> TLSConfiguration? {
    var configuration = try tls.configuration()
    configuration?.knownRoots = settings.vaultAuthorities
    return configuration
  }

  static let configuration = CommandConfiguration(
    commandName: "vault-redirector",
    abstract: "Redirects every request to the active node of a Vault or OpenBao cluster.",
    discussion: """
      Every option has a variable: --port is VAULT_REDIRECTOR_PORT. @FILE reads options from a \
      file, one per line. A duration is in seconds or like 500ms or 1m30s, a size in bytes or like \
      20k or 1MiB. A list is comma-separated or repeated. A boolean takes true or false, and is \
      true alone. Consul's ACL token comes from CONSUL_HTTP_TOKEN or CONSUL_HTTP_TOKEN_FILE. \
      SIGTERM and SIGINT shut down gracefully, and a second one exits immediately; SIGHUP reloads \
      the files that the options name, but not the originals of set-up's copies; SIGUSR1 and SIGUSR2 \
      turn logging on and off. As a service, a timer installs changed originals about once a \
      minute. So do `systemctl reload`, which fails if it rejects one, and `systemctl restart`, \
      which succeeds all the same.
      """)

  /// What `-h` prints. It fits a terminal of 80 by 24.
  static let summary = """
    Redirects every request to the active node of a Vault or OpenBao cluster.

      vault-redirector -S --target service --verify-target 127.0.0.1:8500  # Consul
      vault-redirector-setup --balancer nlb -c chain.pem -k key.pem --pause nodes \\
        --vault-cacert ca.pem --vault-seed https://nodes:8200     # as a service

      -P, --port <number>     Port to listen on (default: 8080)
      --bind <address>        Addresses to listen on (default: all)
      -c, --cert-path <file>  Certificate chain; turns on TLS
      -k, --key-path <file>   Its private key
      -S, --https             Redirect to https
      -I, --ip                Redirect to the node's IP address, not its name
      --vault-seed <url>      Query these nodes for the leader, not Consul
      --vault-addr <url>      Probe these nodes instead of querying Consul
      --vault-cacert <file>   CA certificates of the nodes
      --admin <address:port>  Serve a status page and /metrics
      -v, --verbose           Log more
      --check-config          Validate the configuration and exit
      --print-target          Print the active node and exit
      --diagnose              Check what clients would see, and exit

    Consul's ACL token comes from CONSUL_HTTP_TOKEN.
    All options: vault-redirector --help, or man vault-redirector.
    """
}
