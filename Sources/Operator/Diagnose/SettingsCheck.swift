import Configuration

/// Reports the settings that are likely mistakes. A risky but deliberate setting gets `Advice`
/// instead.
struct SettingsCheck: DiagnosticCheck {
  let configuration: DaemonConfiguration

  private let name = "configuration"

  func run() -> [CheckResult] {
    let host = HostCheck(configuration)
    let correction = "correct the setting"
    var results = host.errors.map { CheckResult.fail(name, "\($0)", remedy: correction) }
    results += configuration.settings.warnings.map { .warn(name, $0, remedy: correction) }
    results += (configuration.discovery.warnings + host.warnings).map {
      .warn(name, $0, remedy: correction + ", or the file that it names")
    }
    if let warning = configuration.memoryWarning {
      let remedy = "give the service more memory (MemoryMax= in its unit), or lower the setting"
      results.append(.warn(name, warning, remedy: remedy))
    }
    return results
  }
}
