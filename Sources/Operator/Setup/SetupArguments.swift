import Configuration
import Redirect
import Sys

/// The setup command's arguments, split into its own flags, the daemon's flags, and variables.
struct SetupArguments {
  static let help = """
    usage: vault-redirector-setup --balancer KIND [--pause NAME] [--unset NAMES]
                                  [--dry-run] [--force] FLAGS...
           vault-redirector-setup --update [--unset NAMES] [--dry-run] [--force]
                                  [FLAGS...] [NAME=VALUE]...

    Configures, starts and checks the service on this host. FLAGS are those of vault-redirector:

      vault-redirector-setup --balancer nlb --cert-path chain.pem --key-path key.pem \\
        --vault-cacert ca.pem --vault-seed https://vault-nodes.example.com:8200 \\
        --pause vault-nodes.example.com

      --balancer <kind>      The load balancer in front: nlb, classic-elb or haproxy
      --pause <name[:port]>  Names of all redirectors, which a Vault node pauses before it stops;
                             a list. Opens the admin port, which has no authentication, to other
                             hosts
      --update               Keep this host's settings, and change only the given ones
      --unset <name>         Return a flag or a variable to its default; a list
      --dry-run              Print the files and commands, and change nothing
      --force                Replace files that were edited, and keep each as FILE~. Also drop
                             settings, stop trusting a standby (but not the active node), add a
                             second certificate with fewer names, or apply settings that the load
                             balancer cannot work with

    Without --update, a run states all settings, and keeps only the pinned --cluster-id.
    If it leaves out a setting that the host has, it exits with 78 and changes nothing.
    To remove that setting, add --unset for one run. Do not leave --unset in a playbook.
    It also exits with 78 if it leaves out a certificate or a --bind address: use --update.

    With --update, a run takes only the sources that it names, and ignores the shell's variables:

      vault-redirector-setup --update --passthrough-listen :8082
      vault-redirector-setup --update --unset passthrough-listen,passthrough-proxy-protocol
      vault-redirector-setup --update CONSUL_HTTP_TOKEN_FILE=/root/redirector/consul-token

    A timer installs a renewal of the files of --cert-path and --key-path within about a minute.
    So do a reload, which fails if it rejects them, and a restart, which succeeds all the same.
    The last line of output begins with `changed` or `unchanged`.
    Exit code 75: the service is installed, but has no target or no pin yet. Run this again.
    """

  private var balancer: Balancer?
  private var redirectors: [RedirectorName] = []
  private(set) var unset: Set<SettingName> = []
  private(set) var isUpdate = false
  private(set) var isDryRun = false
  private(set) var isForced = false
  private(set) var daemonArguments: [String] = []
  /// The `NAME=VALUE` arguments, which only `--update` accepts.
  private(set) var variables: [String: String] = [:]

  init(_ arguments: [String]) throws(CommandError) {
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
      case "--unset":
        // Take the next word even if it looks like a flag, as in `--unset --hold`.
        let list = name == word ? words.popFirst() ?? "" : String(word.dropFirst(name.count + 1))
        if listItems(list).isEmpty { throw .usage(name, "needs a value") }
        for item in listItems(list) { unset.insert(try SettingName(toUnset: item)) }
      case "--update" where word == name: isUpdate = true
      case "--dry-run" where word == name: isDryRun = true
      case "--force" where word == name: isForced = true
      default: try add(word)
      }
    }
    if isUpdate { return }
    if let name = variables.keys.min() {
      throw .usage(redacted(name), "write a variable in front of the command, or add --update")
    }
    if balancer == nil { throw Balancer.missing }
  }

  /// The settings that belong to the setup command itself: `--balancer` and `--pause`.
  func ownSettings(origin: HostSettings.Origin) -> HostSettings {
    var settings = HostSettings()
    if let balancer { settings.append(balancer.rawValue, to: .balancer, origin: origin) }
    for name in redirectors { settings.append(name.text, to: .pause, origin: origin) }
    return settings
  }

  private mutating func add(_ word: String) throws(CommandError) {
    guard let assignment = Assignment(word) else { return daemonArguments.append(word) }
    if DaemonConfiguration.secretVariables.contains(assignment.name.uppercased()) {
      throw .usage(
        assignment.name,
        "other users can read an argument; write a secret in front of the whole command, or give a "
          + "token's file as CONSUL_HTTP_TOKEN_FILE")
    }
    // A flag's value can look like a variable, as in `--require-tag zone=a`.
    if let last = daemonArguments.last, Settings.needsValue(last) {
      daemonArguments.append(word)
    } else {
      variables[assignment.name] = assignment.value
    }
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

struct Assignment {
  let name: String
  let value: String

  init?(_ word: String) {
    let bytes = word.utf8
    guard let equals = bytes.firstIndex(of: UInt8(ascii: "=")) else { return nil }
    name = String(decoding: bytes[..<equals], as: UTF8.self)
    value = String(decoding: bytes[equals...].dropFirst(), as: UTF8.self)
    let isName = name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
    if name.isEmpty || !isName { return nil }
  }
}

/// One value of `--pause`: `NAME[:PORT]`, as `vault-redirector-pause` takes it.
struct RedirectorName {
  /// The name or address, with brackets around an IPv6 address. `bareHost` has no brackets.
  let host: String
  let bareHost: String
  /// Nil if no port was given, which means the port of this host's `--admin`.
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
