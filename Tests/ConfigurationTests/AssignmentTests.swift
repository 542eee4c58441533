import Testing

@testable import Configuration

/// Compares the options that settings give with those that ArgumentParser gives for the same flags.
struct AssignmentTests {
  private static let keys = OptionKey.allCases.filter { $0 != .help }

  /// Each differs from the default of every flag of its type.
  private static let samples = [
    "address": "::1", "address:port": ":1", "cidr": "::1", "duration": "7777ms", "size": "777",
    "number": "7",
  ]
  private static let choices: [OptionKey: String] = [
    .proxyProtocol: "v2", .tlsPolicy: "modern", .tlsMin: "1.3", .certWatch: "off",
    .clientVerify: "optional", .select: "check", .target: "wan", .passthroughProxyProtocol: "v1",
    .accessLog: "on", .logPath: "off", .logFormat: "json",
  ]

  /// Sets one flag to a value that is not its default. A list and a counter are given twice.
  private static func line(for key: OptionKey) -> String {
    if key == .consulHostPort { return consul }
    switch key.flag.kind {
    case .boolean:
      return key.name
    case .counter:
      return "\(key) \(key)"
    case .single(let type):
      let value = choices[key] ?? samples[type.valueName] ?? "a"
      return "\(key)=\(value)"
    case .list:
      return "\(key)=::2 \(key)=::1"
    }
  }

  /// The description of each option's value, by the name of its property.
  private static func values(of options: Options) -> [String: String] {
    let groups: [Any] = [
      options.listeners, options.tls, options.consul, options.probes, options.redirect,
      options.passthrough, options.failover, options.limits, options.timeouts, options.shutdown,
      options.logging, options.commands,
    ]
    var values: [String: String] = [:]
    for group in groups {
      for property in Mirror(reflecting: group).children {
        // The label of a property wrapper begins with an underscore.
        let name = String((property.label ?? "").dropFirst())
        values[name] = String(describing: property.value)
      }
    }
    return values
  }

  /// ArgumentParser gets all flags in one command line, because its debug build is slow to parse.
  @Test func everyFlagSetsOnlyItsOwnOptionAsArgumentParserDoes() throws {
    let allFlags = merge(Self.keys.map(Self.line).joined(separator: " "))
    try #require(allFlags.errors == [])
    let defaults = Self.values(of: try Options.parse([]))
    let parsed = Self.values(of: try Options.parse(allFlags.arguments))
    #expect(Set(parsed.keys) == Set(Self.keys.map(\.rawValue)))
    #expect(Self.values(of: try Options(assigning: [])) == defaults)
    #expect(Self.values(of: try Options(assigning: allFlags.all)) == parsed)

    for key in Self.keys {
      let options = try Options(assigning: merge(Self.line(for: key)).all)
      let changed = Self.values(of: options).filter { name, value in value != defaults[name] }
      #expect(changed == [key.rawValue: try #require(parsed[key.rawValue])], "\(key)")
    }
  }

  @Test func aFlagThatIsOffKeepsItsDefault() throws {
    let options = try Options(assigning: merge("--https=false --verbose=0").all)
    #expect(!options.redirect.https)
    #expect(options.logging.verbose == 0)
  }

  /// Set-up reads the service's options this way, and a service with `--help` would not serve.
  @Test func helpIsNoConfiguration() {
    #expect(failure("--help \(consul)")?.exitCode == .usage)
  }
}
