import Configuration
import Redirect
import Sys

/// The command line of `vault-redirector-setup`: its own flags, and the rest for the daemon.
struct SetupArguments {
  static let help = """
    usage: vault-redirector-setup --balancer KIND [--pause NAME] [--dry-run] [--force] FLAGS...

    Configures, starts and checks the service on this host. FLAGS are those of vault-redirector:

      vault-redirector-setup --balancer nlb --cert-path chain.pem --key-path key.pem \\
        --vault-cacert ca.pem --vault-seed https://vault-nodes.example.com:8200 \\
        --pause vault-nodes.example.com

      --balancer <kind>      The load balancer in front: nlb, classic-elb or haproxy
      --pause <name[:port]>  Names of all redirectors, which a Vault node pauses before it stops;
                             a list. Opens the admin port to other hosts
      --dry-run              Print the files and commands, and change nothing
      --force                Replace files that were edited, and keep each as FILE~. Also accept
                             settings that no longer trust a node

    Give all flags in every run. Only the pinned --cluster-id is kept from the last one.
    Each start and reload installs a renewal of the files of --cert-path and --key-path.
    The last line of output begins with `changed` or `unchanged`.
    Exit code 75: the service is installed, but has no target or no pin yet. Run this again.
    """

  let balancer: Balancer
  /// The values of `--pause`.
  private(set) var redirectors: [RedirectorName] = []
  private(set) var isDryRun = false
  private(set) var isForced = false
  private(set) var daemonArguments: [String] = []

  init(_ arguments: [String]) throws(CommandError) {
    var balancer: Balancer?
    var words = arguments[...]
    while let word = words.popFirst() {
      let name = String(word.prefix { $0 != "=" })
      switch name {
      case "--balancer":
        let kind = try Self.value(of: word, from: &words)
        balancer = Balancer(rawValue: kind.lowercased())
        if balancer == nil { throw .usage(name, "\(quoted(kind)) is no kind; \(Balancer.choices)") }
      case "--pause":
        for item in listItems(try Self.value(of: word, from: &words)) {
          redirectors.append(try RedirectorName(item))
        }
      case "--dry-run" where word == name: isDryRun = true
      case "--force" where word == name: isForced = true
      default: daemonArguments.append(word)
      }
    }
    guard let balancer else { throw .usage("--balancer", "missing; \(Balancer.choices)") }
    self.balancer = balancer
  }

  private static func value(
    of word: String, from words: inout ArraySlice<String>
  ) throws(CommandError) -> String {
    let name = word.prefix { $0 != "=" }
    var value = String(word.dropFirst(name.count + 1))
    if name == word, let next = words.first, !Settings.isFlag(next) { value = words.removeFirst() }
    if listItems(value).isEmpty { throw .usage(String(name), "needs a value") }
    return trimmed(value)
  }
}

/// `NAME[:PORT]`, as `vault-redirector-pause` takes it.
struct RedirectorName {
  /// An IPv6 address has its brackets.
  let host: String
  let bareHost: String
  /// Nil for the port of this host's `--admin`.
  let port: UInt16?

  init(_ text: String) throws(CommandError) {
    let invalid = CommandError.usage(
      "--pause", "expected NAME or NAME:PORT, with an IPv6 address in brackets, got \(quoted(text))"
    )
    let parts = HostAndPort(text)
    host = String(parts.host)
    bareHost = parts.bareHost
    port = parts.port.map { UInt16($0) ?? 0 }
    guard RedirectTarget(scheme: .http, host: bareHost, port: port ?? 1) != nil,
      parts.hasValidBrackets, !bareHost.hasPrefix("-"), !bareHost.hasPrefix(".")
    else { throw invalid }
  }

  var text: String { host + (port.map { ":\($0)" } ?? "") }
}
