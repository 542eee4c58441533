import Discovery
import Sys
import TLS

/// `--check-config`: validates options, files and addresses without listening.
package struct ConfigurationCheck {
  /// Nil if there is an error.
  package private(set) var validConfiguration: DaemonConfiguration?
  private var settings: Settings
  package private(set) var errors: [String]
  package var warnings: [String] = []
  private var summary = ["TLS: none, the port speaks plain HTTP"]

  package init(_ settings: Settings) {
    self.settings = settings
    errors = settings.errors.map(\.description)
    guard errors.isEmpty else { return }
    do {
      check(try Options(&self.settings))
    } catch {
      add(error)
    }
  }

  /// The output: errors, warnings, the settings in effect if there is no error, and a verdict.
  package var lines: [String] {
    func counted(_ lines: [String], _ noun: String) -> String {
      "\(lines.count) \(noun)\(lines.count == 1 ? "" : "s")"
    }
    let problems = errors.map { "error: \($0)" } + warnings.map { "warning: \($0)" }
    guard errors.isEmpty else {
      return problems + ["configuration is invalid: \(counted(errors, "error"))"]
    }
    let remark = warnings.isEmpty ? "" : ", with \(counted(warnings, "warning"))"
    return problems + summary + ["configuration is valid\(remark)"]
  }

  package var exitCode: ExitCode { errors.isEmpty ? .success : .configuration }

  private mutating func check(_ options: Options) {
    var configuration: DaemonConfiguration?
    do {
      configuration = try DaemonConfiguration(options, settings: settings)
    } catch {
      add(error)
      // `DaemonConfiguration` stops at its first error, so check the discovery options separately
      // to report a second.
      let environment = Environment(settings.environment)
      do { _ = try DiscoveryConfiguration(options, environment: environment) } catch { add(error) }
    }
    warnings = configuration?.warnings ?? []
    do {
      if let tls = try options.tlsConfiguration(settings) { check(tls) }
    } catch {
      add(error)
    }
    guard let configuration else { return }
    let host = HostCheck(configuration)
    warnings += host.warnings
    for error in host.errors { add(error) }
    summary += configuration.discovery.summary(options)
    if let relay = configuration.passthrough {
      summary.append(relay.summary(at: configuration.endpoints))
    }
    if errors.isEmpty { validConfiguration = configuration }
  }

  private mutating func check(_ tls: TLSConfiguration) {
    do {
      let context = try tls.load(tickets: TicketKeyRing())
      warnings += context.warnings(at: WallClock.now()).map { "\($0)" }
      summary = context.describe()
    } catch {
      for error in [error] + tls.fileErrors { add(CommandError(tls: error, in: tls)) }
    }
  }

  private mutating func add(_ error: CommandError) {
    let line = settings.locate(error).description
    if !errors.contains(line) { errors.append(line) }
  }
}
