import ArgumentParser
package import Discovery
import Sys
package import TLS

/// What the process was started to do.
package enum Command {
  /// Print this text and exit.
  case show(String)
  case checkConfiguration(ConfigurationCheck)
  case printTarget(DaemonConfiguration, asJSON: Bool)
  case diagnose(DaemonConfiguration, vaultSecurity: OutboundSecurity, asJSON: Bool)
  case checkReplacement(TLSConfiguration, currentPath: String, isClientCertificate: Bool)
  case serve(DaemonConfiguration)

  package init(arguments: [String], environment: [String: String]) throws(CommandError) {
    let flags = arguments.prefix { $0 != "--" }
    let builtIn = ["--generate-completion-script", "--experimental-dump-help", "--help-hidden"]
    if let start = flags.firstIndex(where: { word in builtIn.contains { word.hasPrefix($0) } }) {
      self = .show(try Self.runBuiltIn(Array(flags[start...].prefix(2))))
      return
    }
    var settings = Settings(arguments: arguments, environment: environment)
    // Help and the version win over any error.
    if settings[.help] != nil {
      let isShort = !flags.contains { $0.hasPrefix("--he") && "--help".hasPrefix($0) }
      self = .show(isShort ? Options.summary : Options.helpMessage())
    } else if settings[.version] != nil {
      self = .show(Version.text)
    } else if let error = settings.environmentError {
      throw error
    } else if let reason = CurlLibrary.incompatibility {
      throw CommandError(exitCode: .configuration, message: reason)
    } else if settings[.checkConfig] != nil {
      self = .checkConfiguration(ConfigurationCheck(settings))
    } else if let error = settings.errors.first {
      throw error
    } else {
      do {
        let options = try Options(&settings)
        self = try Command(options, settings: settings)
      } catch {
        var located = settings.locate(error)
        let wantsHelp = settings.all.isEmpty || arguments == ["help"]
        if wantsHelp, error.flags == [OptionKey.consulHostPort.name] {
          if !arguments.isEmpty { located.message = "`help` is not a command: use -h or --help" }
          located.usage = Options.summary
        }
        throw located
      }
    }
  }

  private init(_ options: Options, settings: Settings) throws(CommandError) {
    if let current = options.commands.checkReplacement {
      guard let tls = try options.tlsConfiguration(settings) else {
        throw .usage(.checkReplacement, "needs --cert-path, with the new certificate")
      }
      let service = settings.requirements(ofPairAt: current.path, resolve: resolvedPath)
      self = .checkReplacement(
        tls, currentPath: current.path, isClientCertificate: service.isClientCertificate)
      return
    }
    let configuration = try DaemonConfiguration(options, settings: settings)
    let asJSON = options.commands.json
    if options.commands.diagnose {
      let security = try Self.vaultSecurity(options, configuration)
      self = .diagnose(configuration, vaultSecurity: security, asJSON: asJSON)
    } else if options.commands.printTarget {
      self = .printTarget(configuration, asJSON: asJSON)
    } else {
      self = .serve(configuration)
    }
  }

  /// Reads the TLS settings towards Vault for `--diagnose`. `configuration` lacks them unless
  /// probes are on.
  private static func vaultSecurity(
    _ options: Options, _ configuration: DaemonConfiguration
  ) throws(CommandError) -> OutboundSecurity {
    try CommandError.catching { () throws(DiscoveryError) in
      try .vault(
        environment: Environment(configuration.environment),
        authorityFile: options.probes.vaultCacert?.path)
    }
  }

  /// ArgumentParser returns the output of its own flags as an error.
  private static func runBuiltIn(_ words: [String]) throws(CommandError) -> String {
    do {
      _ = try Options.parse(words[0] == "--generate-completion-script" ? words : [words[0]])
    } catch {
      if Options.exitCode(for: error) == .success { return Options.fullMessage(for: error) }
    }
    throw .usage("--generate-completion-script", "expected bash, zsh or fish")
  }
}
