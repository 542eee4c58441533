import Sys
import TestSupport

@testable import Configuration
@testable import Operator

/// The settings of a set-up command, apart from their spelling.
struct RandomCommand {
  var balancer: String?
  var pause: [String] = []
  var options: [OptionKey: [String]] = [:]
  var variables: [String: String] = [:]

  /// What `--update` should make of the two.
  func changed(by change: RandomCommand) -> RandomCommand {
    RandomCommand(
      balancer: change.balancer ?? balancer, pause: change.pause.isEmpty ? pause : change.pause,
      options: options.merging(change.options) { $1 },
      variables: variables.merging(change.variables) { $1 })
  }

  /// Whether `smaller` lacks a setting whose value the service cannot have without being given it.
  func hasSettingThatMatters(beside smaller: RandomCommand) -> Bool {
    // From configuration.md and setup.md. Some of these are the default only beside other flags.
    let defaults: [OptionKey: [String]] = [
      .proxyProtocol: ["off"], .tlsPolicy: ["intermediate"], .tlsMin: ["1.2", "1.3"],
      .certWatch: ["on"], .clientVerify: ["required"], .select: ["auto", "check"],
      .accessLog: ["off"], .logFormat: ["logfmt"],
      .verifyTarget: ["true", "false"], .adminAllowRemote: ["true", "false"],
      .ip: ["true", "false"],
    ]
    let hasFlag = options.contains { key, values in
      smaller.options[key] == nil && !values.allSatisfy((defaults[key] ?? ["false"]).contains)
    }
    return hasFlag || smaller.variables != variables || smaller.pause != pause
  }

  /// With variables in place of flags, and OpenBao's names in place of Vault's.
  var respelled: RandomCommand {
    var other = self
    other.variables = Dictionary(
      uniqueKeysWithValues: variables.map { ($0.replacing("VAULT_", with: "BAO_"), $1) })
    let names: [OptionKey: String] = [
      .vaultCacert: "BAO_CACERT", .consulHostPort: "CONSUL_HTTP_ADDR",
      .namespace: "CONSUL_NAMESPACE", .partition: "CONSUL_PARTITION",
    ]
    // With a seed, Consul's flags are kept without effect, and its variables are ignored.
    for (key, name) in names where key == .vaultCacert || options[.consulHostPort] != nil {
      if let value = other.options.removeValue(forKey: key)?.first { other.variables[name] = value }
    }
    return other
  }

  /// Also the names that `--unset` takes for what is gone, each in one of its spellings.
  func withoutSomeSettings(_ random: inout SplitMix) -> (command: RandomCommand, names: [String]) {
    var smaller = self
    var names: [String] = []
    for key in CommandMaker.keys where options[key] != nil && key != .clusterId {
      guard random.once(in: 4) else { continue }
      smaller.options[key] = nil
      if key == .certPath { smaller.options[.keyPath] = nil }
      let spellings = [key.name, String(key.name.drop { $0 == "-" }), key.variable ?? key.name]
      names.append(random.pick(spellings))
    }
    for name in variables.keys.sorted() where random.once(in: 3) {
      smaller.variables[name] = nil
      names.append(name)
    }
    if !pause.isEmpty, random.once(in: 2) {
      smaller.pause = []
      names.append("pause")
    }
    return (smaller, names)
  }

  /// Each option is a long flag, a short flag, a line of a file, or a variable.
  func spelled(with random: inout SplitMix) throws -> (words: [String], variables: [String: String])
  {
    var words = balancer.map { ["--balancer", $0] } ?? []
    if !pause.isEmpty { words.append("--pause=\(pause.joined(separator: ","))") }
    var variables = variables
    var lines: [String] = []
    for key in OptionKey.allCases.shuffled(using: &random) {
      guard let values = options[key] else { continue }
      guard let variable = key.variable else {
        words += values
        continue
      }
      let letter = FlagSpec.letters.first { $0.value == key }?.key
      let takesValue = key.flag.valueType != nil
      switch random.below(5) {
      case 0: variables[variable] = values.joined(separator: ",")
      case 1: lines += values.map { shellWord("\(key)=\($0)") }
      case 2 where takesValue: words += values.flatMap { [key.name, $0] }
      case 3 where letter != nil: words += values.map { "-\(letter ?? "-")=\($0)" }
      case 4 where values == ["true"]: words.append(letter.map { "-\($0)" } ?? key.name)
      default: words += values.map { "\(key)=\($0)" }
      }
    }
    if !lines.isEmpty {
      words.append("@" + (try Scratch.write(lines.joined(separator: "\n"), "flags")))
    }
    return (words, variables)
  }
}

/// Makes commands from the table of options, so a new option is tested without a change here.
struct CommandMaker {
  /// Those that a command stores. The pin is kept in another way.
  static let keys = OptionKey.allCases.filter { key in
    let commands: [OptionKey] = [
      .checkConfig, .checkReplacement, .printTarget, .diagnose, .json, .version, .help,
    ]
    return !commands.contains(key) && key != .keyPath
  }

  private static let awkward = [
    "a b", "it's", #"say "a""#, #"a\b\"#, "$HOME`id`", "a\tb", "A=b #c",
  ]
  private static let byType = [
    "duration": ["7s", "1m9s"], "size": ["9000", "10k"], "number": ["7", "9"], "tag": awkward,
    "cidr": ["192.0.2.0/24", "::1"], "name": ["one", "two"],
  ]
  private static let byKey: [OptionKey: [String]] = [
    .port: ["8443", "9443"], .bind: ["127.0.0.1", "127.0.0.2", "::"],
    .admin: ["127.0.0.1:9091", "127.0.0.1:9092"], .healthListen: [":8083", ":8084"],
    .passthroughListen: [":8085", ":8086"], .proxyProtocol: ["v2", "off"],
    .passthroughProxyProtocol: ["v1", "off"], .tlsPolicy: ["modern", "intermediate"],
    .tlsMin: ["1.2", "1.3"], .tlsCiphers: ["ECDHE+AESGCM"],
    .tlsCiphersuites: ["TLS_AES_128_GCM_SHA256"], .tlsGroups: ["X25519:P-256", "P-256"],
    .certWatch: ["on", "off"], .clientVerify: ["optional", "required"],
    .consulHostPort: ["127.0.0.1:8500", "127.0.0.1:8500,127.0.0.2:8500"],
    .select: ["auto", "check"], .target: ["service", "wan"], .clusterId: ["blue"],
    .targetTemplate: ["https://{node}.example.com:8200"],
    .vaultAddr: ["https://a:8200", "https://b:8200"],
    .vaultSeed: ["https://a:8200", "https://b:8200"],
    .allowTarget: ["vault-a", "*.example.com"], .accessLog: ["on", "off"], .logPath: ["off"],
    .logFormat: ["json", "logfmt"], .verbose: ["0", "2"], .maxConnections: ["700", "900"],
    .stateFile: awkward.map { "/run/\($0)" }, .ticketKeyState: awkward.map { "/run/keys \($0)" },
  ]

  /// Two of each type of key.
  private var pairs: [[Authority.Pair]] = []
  private var files: [OptionKey: [String]] = [:]
  private var variables: [String: [String]] = [
    "CONSUL_HTTP_TOKEN": awkward.map { "hunter2 \($0)" }, "CONSUL_HTTP_AUTH": ["a:hunter2 $'"],
    "VAULT_TLS_SERVER_NAME": ["one.example.com", "two.example.com"],
  ]

  init() throws {
    let authority = try Authority("root")
    func copy(_ path: String, _ name: String) throws -> String {
      try Scratch.write(Scratch.read(path), name)
    }
    for type in [Authority.p256, ["rsa:2048"]] {
      let pair = try authority.issue("localhost", key: type)
      pairs.append(
        try ["it's", #"a "$b\"#].map {
          try Authority.Pair(
            certificate: copy(pair.certificate, $0 + ".crt"), key: copy(pair.key, $0 + ".key"))
        })
    }
    let roots = try ["ca.pem", "a b$.pem"].map { try copy(authority.pair.certificate, $0) }
    let ticketKeys = ["a", "b", "c"].map { String(repeating: $0, count: 64) + "\n" }.joined()
    files = [
      .vaultCacert: roots, .clientCa: roots, .clientCrl: [try authority.revocationList()],
      .ticketKeyFile: [try Scratch.write(ticketKeys, "ticket keys")],
    ]
    variables["CONSUL_HTTP_TOKEN_FILE"] = try ["a", "b 'c'"].map {
      try Scratch.write("hunter2", $0)
    }
    variables["VAULT_CACERT_BYTES"] = [try Scratch.read(authority.pair.certificate)]
  }

  /// It may be invalid.
  func wholeCommand(with random: inout SplitMix) -> RandomCommand {
    let keys = (0..<random.below(12)).map { _ in random.pick(Self.keys) }
    var command = change(of: keys + [.certPath], with: &random)
    command.balancer = random.pick(["nlb", "classic-elb", "haproxy"])
    command.options[.https] = ["true"]
    if command.options[.vaultAddr] == nil, command.options[.vaultSeed] == nil {
      set(
        random.pick([.consulHostPort, .consulHostPort, .vaultSeed, .vaultAddr]), in: &command,
        &random)
    }
    for (name, values) in variables.sorted(by: { $0.key < $1.key }) where random.once(in: 3) {
      command.variables[name] = random.pick(values)
    }
    return command
  }

  func change(of keys: [OptionKey], with random: inout SplitMix) -> RandomCommand {
    var command = RandomCommand()
    for key in keys { set(key, in: &command, &random) }
    if random.once(in: 4) { command.balancer = random.pick(["nlb", "haproxy"]) }
    if random.once(in: 4) { command.pause = random.pick([["one"], ["one", "[::1]:9"]]) }
    if command.options[.consulHostPort] != nil, random.once(in: 2) {
      let name = "CONSUL_HTTP_TOKEN_FILE"
      command.variables[name] = random.pick(variables[name] ?? [])
    }
    return command
  }

  /// The values from which commands choose, for a flag other than `--cert-path`.
  func values(of key: OptionKey) -> [String] {
    let ofType = key.flag.valueType.map { Self.byType[$0.valueName] ?? [] } ?? ["true", "false"]
    let values = files[key] ?? Self.byKey[key] ?? ofType
    precondition(!values.isEmpty, "no value for \(key)")
    return values
  }

  private func set(_ key: OptionKey, in command: inout RandomCommand, _ random: inout SplitMix) {
    if key == .certPath {
      let chosen = pairs.prefix(1 + random.below(2)).map { random.pick($0) }
      command.options[.certPath] = chosen.map(\.certificate)
      command.options[.keyPath] = chosen.map(\.key)
      return
    }
    command.options[key] = Array(
      values(of: key).shuffled(using: &random).prefix(key.isList ? 1 + random.below(2) : 1))
    let needs: [OptionKey: OptionKey] = [
      .proxyProtocolFrom: .proxyProtocol, .proxyProtocol: .proxyProtocolFrom, .clientCrl: .clientCa,
    ]
    if let other = needs[key], command.options[other] == nil { set(other, in: &command, &random) }
  }
}
