import Configuration
import Sys

/// What a run takes away from the host's settings.
struct SettingLosses {
  /// The settings that a whole command leaves out, although nobody has asked to remove them.
  private(set) var dropped: [SettingName] = []
  /// The names of the live file's variables that are lost although the stored command does not show
  /// it, such as the pin, or one that was added by hand. Their values may be secret.
  private(set) var variables: [String] = []
  /// The words and sources of the stored command that are dropped or replaced.
  private var parts: [String] = []
  private let arguments: SetupArguments

  /// - Parameter next: the settings that the run will store.
  init(of request: SetupRequest, next: HostSettings, recorded: Checksums, on host: any Host)
    throws(CommandError)
  {
    arguments = request.arguments
    let stored = request.stored ?? HostSettings()
    let stated = next.stated
    var named: [String?] = []
    for name in stored.names {
      let kept = stated[name].map(EnvironmentFile.oneLine)
      let lost = stored[name].filter { !kept.contains(EnvironmentFile.oneLine($0)) }
      parts += lost.map(name.word)
      if !lost.isEmpty { named.append(name.variable) }
      // A key may move into its certificate's file.
      let isAskedFor =
        arguments.isUpdate || arguments.unset.contains(name) || name == .option(.keyPath)
      if kept.isEmpty, !isAskedFor { dropped.append(name) }
    }
    dropped.sort { $0.description < $1.description }
    for source in stored.sources where !next.sources.contains(source) {
      parts.append("the source \(source.files)")
      named += source.copied.sourceVariables
    }

    let path = host.layout.environmentFile
    let isEdited = try host.checksum(path) != recorded.byPath[path]
    let nextFile = EnvironmentFile(next, clusterID: next[.option(.clusterId)].first)
    let lost = environmentVariables(in: try host.text(path) ?? "").filter { name, value in
      guard let nextValue = nextFile.variables.first(where: { $0.name == name })?.value else {
        return true
      }
      // Otherwise the old value is one of set-up's defaults.
      let isChosen = isEdited || name == OptionKey.clusterId.variable
      return isChosen && !value.isEmpty && value != nextValue
    }
    variables = lost.keys.filter { !named.contains($0) }.sorted().map(Self.shown)
  }

  /// A line of an edited file can have anything before its `=`, such as the end of a key.
  private static func shown(_ name: String) -> String {
    let word = name.split(separator: " ").last.map(String.init) ?? ""
    let isUsual = word.uppercased() == word || word.lowercased() == word
    return isUsual ? sanitized(redacted(word)) : "[redacted: may be a key]"
  }

  private var list: String { (parts + variables).joined(separator: ", ") }

  /// Automation shows nothing of a command that succeeds, so a warning would reach nobody. The error
  /// does not advise `--update`, with which a playbook would ignore its new token.
  func refuseDrops() throws(CommandError) {
    if dropped.isEmpty || arguments.isForced { return }
    let names = dropped.map(\.description).joined(separator: ", ")
    let unset = (arguments.unset.map(\.withoutDashes).sorted() + dropped.map(\.withoutDashes))
    throw CommandError(
      exitCode: .configuration,
      message: "this command would drop \(names). In all, it would replace or drop: \(list). Add "
        + "what you still need to the command. To remove the rest, add "
        + "`--unset \(unset.joined(separator: ","))` for one run, and do not leave it in a playbook"
    )
  }

  /// Nil if nothing is lost. It offers no command that restores them, since none could restore a
  /// secret: it would store the secret's mask instead, and would lose the sources too.
  var line: String? {
    if list.isEmpty { return nil }
    let isAskedFor = arguments.isUpdate || (!arguments.unset.isEmpty && dropped.isEmpty)
    return isAskedFor
      ? "This replaces or removes: \(list)" : "warning: this command replaces or drops: \(list)"
  }
}
