import Sys

/// A request's settings as the service gets them: as variables, and with the paths of the installed
/// files.
struct ServiceSettings {
  private(set) var placement: FilePlacement
  /// The variables of the Consul and Vault CLIs that were taken from set-up's own environment.
  private(set) var inherited: [EnvironmentFile.Variable] = []
  /// By flag. A boolean has `true` or `false`, and a counter its count.
  private var values: [String: [String]] = [:]
  private let request: SetupRequest

  init(_ request: SetupRequest) throws(StartupError) {
    self.request = request
    placement = FilePlacement(host: request.host)
    let settings = Dictionary(grouping: request.configuration.settings.all, by: \.flag)
    values = settings.mapValues(Self.values)
    let pair = try placement.place(
      chains: values.removeValue(forKey: "--cert-path") ?? [],
      keys: values.removeValue(forKey: "--key-path") ?? [])
    for flag in values.keys.sorted() {
      values[flag] = try values[flag]?.map { value throws(StartupError) in
        try placement.place(value, of: flag)
      }
    }
    if !pair.chains.isEmpty { values["--cert-path"] = pair.chains }
    if !pair.keys.isEmpty { values["--key-path"] = pair.keys }
    for (flag, items) in values {
      guard case .list = FlagSpec.all[flag]?.kind, items.contains(where: { $0.contains(",") })
      else { continue }
      throw .usage(flag, "set-up writes a list with commas, so an item cannot contain one")
    }
    for (name, value) in request.configuration.clientVariables {
      inherited.append(.init(name: name, value: try placement.place(value, of: name)))
    }
  }

  /// The values of one flag's settings.
  private static func values(of settings: [Setting]) -> [String] {
    let count = settings.count { !$0.isOff }
    switch FlagSpec.all[settings[0].flag]?.kind {
    case .boolean: return ["\(count > 0)"]
    case .counter: return ["\(count)"]
    case .single, .list, nil: return settings.compactMap(\.value)
    }
  }

  func environmentFile(clusterID: String?) -> EnvironmentFile {
    let consul = listItems(values[FlagSpec.consulAddress.name]?.first ?? "").joined(separator: ",")
    var variables = [
      EnvironmentFile.Variable(
        name: "OPTIONS", value: consul.isEmpty ? "" : shellWord(consul),
        comment: "Replaces the unit's command line. Only Consul's address has no variable.")
    ]
    var commented: [EnvironmentFile.Variable] = []
    for (flag, items) in values.sorted(by: { $0.key < $1.key }) {
      guard let name = FlagSpec.all[flag]?.variable, name != SetupRequest.clusterVariable,
        !SocketUnits.flags.contains(flag)
      else { continue }
      let reason = request.defaults.first { $0.flag == flag }?.reason
      let variable = EnvironmentFile.Variable(
        name: name, value: items.joined(separator: ","), comment: reason)
      if reason == nil { variables.append(variable) } else { commented.append(variable) }
    }
    variables += inherited + commented
    if let clusterID {
      variables.append(
        .init(
          name: SetupRequest.clusterVariable, value: clusterID,
          comment: SetupRequest.clusterComment))
    }
    return EnvironmentFile(command: command, variables: variables)
  }

  /// The command that gives the same files. It names the installed certificate, so that it does not
  /// undo a rotation.
  private var command: String {
    var words = inherited.map { variable in
      let isShown = !variable.isSecret && !variable.value.contains(where: \.isNewline)
      return "\(variable.name)=\(isShown ? shellWord(variable.value) : "...")"
    }
    words += ["vault-redirector-setup", "--balancer", request.arguments.balancer.rawValue]
    words += request.arguments.redirectors.flatMap { ["--pause", shellWord($0.text)] }
    for (flag, items) in values.sorted(by: { $0.key < $1.key }) {
      let isDefault = request.defaults.contains { $0.flag == flag }
      if isDefault || flag == "--cluster-id" { continue }
      let prefix = flag == FlagSpec.consulAddress.name ? "" : flag + "="
      words += items.map { shellWord(prefix + $0) }
    }
    return words.joined(separator: " ")
  }
}
