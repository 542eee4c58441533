import Configuration
import Sys
import TLS

/// A request's settings as the service gets them: as variables, and with the paths of the installed
/// files.
struct ServiceSettings {
  typealias Placed = FilePlacement.Placed

  private(set) var placement: FilePlacement
  /// The variables of the Consul and Vault CLIs that were taken from set-up's own environment.
  private var inherited: [(name: String, value: Placed)] = []
  /// By flag, in the order of their names.
  private var values: [(key: OptionKey, items: [Placed])] = []
  private let request: SetupRequest

  init(_ request: SetupRequest, placement unplaced: FilePlacement, host: any Host)
    throws(CommandError)
  {
    self.request = request
    placement = unplaced
    let settings = request.configuration.settings
    let given = settings.pairs.ordered(like: placement.presentPairs, on: host)
    let pairs = try given.enumerated().map { number, pair throws(CommandError) in
      try placement.place(chain: pair.chain, key: pair.key, number: number)
    }
    for key in OptionKey.allCases.sorted(by: { $0.name < $1.name }) {
      let items: [Placed]
      switch key {
      case .certPath: items = pairs.map(\.chain)
      // A key in its certificate's file needs no flag.
      case .keyPath: items = pairs.allSatisfy { $0.chain == $0.key } ? [] : pairs.map(\.key)
      default:
        items = try settings.values(of: key).map { value throws(CommandError) in
          try placement.place(value, of: key.name)
        }
      }
      try Self.check(items.map(\.installed), of: key)
      if !items.isEmpty { values.append((key, items)) }
    }
    let variables = request.configuration.clientVariables
    let served = servedClientFiles(
      among: Dictionary(variables) { first, _ in first }, given: given, placed: pairs)
    for (name, value) in variables {
      let placed = if let file = served[name] { file } else { try placement.place(value, of: name) }
      inherited.append((name, placed))
    }
  }

  /// A client pair that is also served uses the live files, which every renewal replaces.
  ///
  /// - Returns: by variable.
  private func servedClientFiles(
    among variables: [String: String], given: [CertificateSlot], placed: [FilePlacement.Pair]
  ) -> [String: Placed] {
    func absolute(_ path: String) -> String {
      (try? placement.workingDirectory.absolute(path)) ?? path
    }
    var files: [String: Placed] = [:]
    for (given, placed) in zip(given, placed) {
      let live = CertificateSlot(chain: placed.chain.installed, key: placed.key.installed)
      for client in ClientPair.all(in: variables)
      where client.isEither(given, or: live, normalized: absolute) {
        files[client.chain.variable] = placed.chain
        files[client.key.variable] = placed.key
      }
    }
    return files
  }

  private static func check(_ items: [String], of key: OptionKey) throws(CommandError) {
    if [.stateFile, .ticketKeyState].contains(key), items.contains(where: { !$0.hasPrefix("/") }) {
      throw .usage(key, "the service needs an absolute path")
    }
    if key.isList, items.contains(where: { $0.utf8.contains(UInt8(ascii: ",")) }) {
      throw .usage(key, "set-up writes a list with commas, so an item cannot contain one")
    }
  }

  var inheritedNames: [String] { inherited.map(\.name) }

  /// The configuration that the service will have, with each file where its content is now: a
  /// renewed copy counts, and not its outdated source.
  func candidate() throws(CommandError) -> DaemonConfiguration {
    let configuration = try DaemonConfiguration(settings(with: \.candidate))
    if let tls = configuration.tls {
      do { _ = try tls.load(tickets: TicketKeyRing()) } catch {
        throw CommandError(tls: error, in: tls)
      }
    }
    return configuration
  }

  /// The settings that the service will have, with the paths of the copies.
  var installed: Settings { settings(with: \.installed) }

  private func settings(with path: (Placed) -> String) -> Settings {
    let arguments = values.flatMap { key, items in items.map { Self.argument(key, path($0)) } }
    let variables = inherited.map { ($0.name, path($0.value)) }
    return Settings(arguments: arguments, environment: Dictionary(uniqueKeysWithValues: variables))
  }

  private static func argument(_ key: OptionKey, _ value: String) -> String {
    key == .consulHostPort ? value : "\(key)=\(value)"
  }

  func environmentFile(clusterID: String?) -> EnvironmentFile {
    let addresses = request.configuration.settings[.consulHostPort]?.value ?? ""
    let consul = listItems(addresses).joined(separator: ",")
    var variables = [
      EnvironmentFile.Variable(
        name: EnvironmentFile.optionsVariable, value: consul.isEmpty ? "" : shellWord(consul),
        comment: "Replaces the unit's command line. Only Consul's address has no variable.")
    ]
    var commented: [EnvironmentFile.Variable] = []
    for (key, items) in values {
      guard let name = key.variable, key != .clusterId, !SocketUnits.flags.contains(key) else {
        continue
      }
      let reason = request.defaults.first { $0.key == key }?.reason
      let variable = EnvironmentFile.Variable(
        name: name, value: items.map(\.installed).joined(separator: ","), comment: reason)
      if reason == nil { variables.append(variable) } else { commented.append(variable) }
    }
    variables += inheritedVariables + commented + placement.sources.flatMap(\.variables)
    if let clusterID, let name = OptionKey.clusterId.variable {
      variables.append(.init(name: name, value: clusterID, comment: SetupRequest.clusterComment))
    }
    return EnvironmentFile(command: command, variables: variables)
  }

  private var inheritedVariables: [EnvironmentFile.Variable] {
    inherited.map { .init(name: $0.name, value: $0.value.installed) }
  }

  /// The command that gives the same files. The command names the installed files, so it works
  /// without the originals. `StoredCommand` reads it.
  private var command: String {
    var words = inheritedVariables.map(\.word)
    words += [WholeCommand.program, "--balancer", request.command.balancer.rawValue]
    words += request.command.redirectors.flatMap { ["--pause", shellWord($0.text)] }
    for (key, items) in values {
      let isDefault = request.defaults.contains { $0.key == key }
      if isDefault || key == .clusterId { continue }
      words += items.map { shellWord(Self.argument(key, $0.installed)) }
    }
    return words.joined(separator: " ")
  }
}
