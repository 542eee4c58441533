import Sys

/// A request's settings as the service gets them: as variables, and with the paths of the installed
/// files.
struct ServiceSettings {
  private(set) var placement: FilePlacement
  /// The variables of the Consul and Vault CLIs that were taken from set-up's own environment.
  private(set) var inherited: [EnvironmentFile.Variable] = []
  /// By flag. A boolean has `true` or `false`, and a counter its count.
  private var values: [OptionKey: [String]] = [:]
  private let request: SetupRequest

  init(_ request: SetupRequest) throws(StartupError) {
    self.request = request
    placement = FilePlacement(host: request.host)
    let settings = Dictionary(grouping: request.configuration.settings.all, by: \.key)
    values = settings.mapValues(Self.values)
    let pair = try placement.place(
      chains: values.removeValue(forKey: .certPath) ?? [],
      keys: values.removeValue(forKey: .keyPath) ?? [])
    for (key, items) in sortedValues {
      values[key] = try items.map { value throws(StartupError) in
        try placement.place(value, of: key)
      }
    }
    if !pair.chains.isEmpty { values[.certPath] = pair.chains }
    if !pair.keys.isEmpty { values[.keyPath] = pair.keys }
    for (key, items) in values {
      guard key.flag.isList, items.contains(where: { $0.contains(",") })
      else { continue }
      throw .usage(key, "set-up writes a list with commas, so an item cannot contain one")
    }
    for (name, value) in request.configuration.clientVariables {
      inherited.append(.init(name: name, value: try placement.place(value, ofVariable: name)))
    }
  }

  private var sortedValues: [(key: OptionKey, value: [String])] {
    values.sorted { $0.key.name < $1.key.name }
  }

  /// The values of one flag's settings.
  private static func values(of settings: [Setting]) -> [String] {
    let count = settings.count { !$0.isOff }
    switch settings[0].key.flag.kind {
    case .boolean: return ["\(count > 0)"]
    case .counter: return ["\(count)"]
    case .single, .list: return settings.compactMap(\.value)
    }
  }

  func environmentFile(clusterID: String?) -> EnvironmentFile {
    let consul = listItems(values[.consulHostPort]?.first ?? "").joined(separator: ",")
    var variables = [
      EnvironmentFile.Variable(
        name: "OPTIONS", value: consul.isEmpty ? "" : shellWord(consul),
        comment: "Replaces the unit's command line. Only Consul's address has no variable.")
    ]
    var commented: [EnvironmentFile.Variable] = []
    for (key, items) in sortedValues {
      guard let name = key.flag.variable, key != .clusterId, key != .consulHostPort,
        !SocketUnits.flags.contains(key)
      else { continue }
      let reason = request.defaults.first { $0.key == key }?.reason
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
    for (key, items) in sortedValues {
      let isDefault = request.defaults.contains { $0.key == key }
      if isDefault || key == .clusterId { continue }
      let prefix = key == .consulHostPort ? "" : "\(key)="
      words += items.map { shellWord(prefix + $0) }
    }
    return words.joined(separator: " ")
  }
}
