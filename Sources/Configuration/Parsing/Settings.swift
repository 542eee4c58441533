import Discovery
import Glibc
import Sys
package import TLS

/// The environment, `@FILE`s and the command line, merged into settings that know their origin.
///
/// This is the only parser of options. Each value's type validates it, and `Options` then takes the
/// values. ArgumentParser supplies only the defaults, the help and the completions.
package struct Settings {
  /// The file access that parsing needs. There is no other I/O, so tests can replace it.
  struct Files {
    var read: (String) throws(CommandError) -> String = OptionsFile.read
    // access(2) only reads the C string, which lives for the call.
    var exists: (String) -> Bool = { unsafe access($0, F_OK) == 0 }
  }

  /// The settings in effect, those from the environment first.
  package private(set) var all: [Setting] = []
  private(set) var errors: [CommandError] = []
  /// The error for a `VAULT_REDIRECTOR_*` variable that is unknown or empty, or has an invalid
  /// boolean or count. With `--check-config`, this error gives the exit code `usage`, while others
  /// give `configuration`.
  private(set) var environmentError: CommandError?
  package private(set) var warnings: [String] = []
  package let environment: [String: String]
  /// Settings whose value seems to contain further options, because they were passed as one
  /// argument.
  private var joined: [(setting: Setting, argument: JoinedArgument)] = []
  private let files: Files
  let context: ValueContext

  /// - Parameter workingDirectory: for the settings of another process, the directory against which
  ///   relative paths of input files are resolved.
  package init(arguments: [String], environment: [String: String], workingDirectory: String? = nil)
  {
    self.init(
      arguments: arguments, environment: environment, workingDirectory: workingDirectory,
      files: Files())
  }

  init(
    arguments: [String], environment: [String: String], workingDirectory: String? = nil,
    files: Files
  ) {
    self.environment = environment
    self.files = files
    context = ValueContext(
      credentialsDirectory: environment["CREDENTIALS_DIRECTORY"],
      workingDirectory: workingDirectory, fileExists: files.exists)
    var words = arguments[...]
    while !words.isEmpty {
      let remaining = words
      let errorCount = errors.count
      addOption(from: &words)
      noteIfJoined(remaining.dropLast(words.count), errorsFrom: errorCount)
    }
    addVariables()
    for setting in all {
      guard let value = setting.value else { continue }
      if let hint = leftoverSyntax(in: value) { warn(setting, hint) }
      if setting.key == .requireTag, value.contains(",") {
        warn(setting, "the comma is part of the tag; repeat the flag to require several tags")
      }
    }
  }

  /// The last setting of a flag; nil if the flag is unset or turned off.
  package subscript(key: OptionKey) -> Setting? { all.last { $0.key == key && !$0.isOff } }

  package var firstError: CommandError? { environmentError ?? errors.first }

  /// A flag's values, spelled as in its environment variable: a boolean is `true` or `false`, and a
  /// counter is its count. Empty if the flag is not set.
  package func values(of key: OptionKey) -> [String] {
    let settings = all.filter { $0.key == key }
    if settings.isEmpty { return [] }
    let count = settings.count { !$0.isOff }
    switch key.flag.kind {
    case .boolean: return ["\(count > 0)"]
    case .counter: return ["\(count)"]
    case .single, .list: return settings.compactMap(\.value)
    }
  }

  /// Whether `--proxy-protocol` is on. This works even for settings that are too incomplete to
  /// validate.
  package var usesProxyProtocol: Bool {
    self[.proxyProtocol]?.value.map { Boolean(argument: $0)?.value != false } ?? false
  }

  package var watchesCredentials: Bool {
    values(of: .certWatch).last.flatMap { Boolean(argument: $0)?.value } ?? true
  }

  /// TLS towards clients; nil without a certificate. Unlike `DaemonConfiguration`, it reads no
  /// file.
  package func tlsConfiguration() throws(CommandError) -> TLSConfiguration? {
    if let firstError { throw firstError }
    var settings = self
    return try Options(&settings).tlsConfiguration(settings)
  }

  /// Whether a word of a command line is a flag, and so not the value of the one before it.
  package static func isFlag(_ word: String) -> Bool { Token.isOption(word) }

  /// Whether this word of a command line is a flag that needs the next word as its value.
  package static func needsValue(_ word: String) -> Bool {
    var words: ArraySlice = [word]
    guard let token = try? Token.removeFirst(from: &words).last, token.value == nil,
      let type = token.flag.valueType
    else { return false }
    return type.implicitValue == nil
  }

  /// The option that this variable has set; nil if it is unknown, or a flag overrides it.
  package func key(setBy variable: String) -> OptionKey? {
    all.first { $0.origin == .variable(variable) }?.key
  }

  /// The settings in one canonical spelling. A quick restart compares their digest to detect a
  /// change, so the spelling is a stored format.
  var arguments: [String] {
    let options = all.filter { !$0.isOff && $0.key != .consulHostPort }
    return options.map { $0.key.name + ($0.value.map { "=" + $0 } ?? "") }
      + (self[.consulHostPort]?.value.map { ["--", $0] } ?? [])
  }

  /// For an error that was found after parsing, adds a prefix that names the variable or `@FILE`
  /// line at fault. Adds no prefix if several origins could be at fault.
  package func locate(_ found: CommandError) -> CommandError {
    let error = explainingJoinedArgument(found)
    let named = error.flags.flatMap { flag in all.filter { $0.key.name == flag } }
    let exact = named.first { error.value != nil && $0.value == error.value }
    guard let setting = exact ?? named.first,
      exact != nil || named.allSatisfy({ $0.key != setting.key || $0.origin == setting.origin })
    else { return error }
    var located = error.at(setting.origin)
    if let hint = setting.value.flatMap(leftoverSyntax) { located.message += "; \(hint)" }
    return located
  }

  /// Explains an error that was found after parsing, if the cause may be that several options were
  /// passed as one argument.
  package func explainingJoinedArgument(_ error: CommandError) -> CommandError {
    let inEffect = joined.filter { all.contains($0.setting) }
    if let own = inEffect.first(where: { error.flags.contains($0.setting.key.name) }) {
      return own.argument.explaining(error)
    }
    // The error may be about a missing option that a joined argument has swallowed.
    guard error.exitCode == .usage, let other = inEffect.first else { return error }
    var extended = error
    extended.message = "\(other.argument.explanation). As given, \(error.message)"
    return extended
  }

  mutating func warn(_ setting: Setting, _ reason: String) {
    let warning = "\(setting.origin.prefix)\(setting.key): \(reason)"
    if !warnings.contains(warning) { warnings.append(warning) }
  }

  private func parse(_ token: Token, from origin: Origin) throws(CommandError) -> [Setting] {
    try Setting.parse(token, from: origin, in: context)
  }

  /// Removes one option with its value from the front of `words`, or all that follows `--`.
  private mutating func addOption(from words: inout ArraySlice<String>) {
    if words.first == "--" {
      let rest = words.dropFirst().map { Token(flag: .consulAddress, value: $0) }
      words = []
      add(from: .commandLine) { rest }
    } else if words.first?.hasPrefix("@") == true {
      addFile(String(words.removeFirst().dropFirst()))
    } else {
      add(from: .commandLine) { () throws(CommandError) in try Token.removeFirst(from: &words) }
    }
  }

  /// Checks whether several options were passed as one argument; see `JoinedArgument`.
  ///
  /// - Parameters:
  ///   - arguments: the arguments that were just parsed.
  ///   - firstError: the index in `errors` of their first error, if they have any.
  private mutating func noteIfJoined(_ arguments: ArraySlice<String>, errorsFrom firstError: Int) {
    guard firstError == errors.count else {
      // An error inside an `@FILE` says nothing about the argument that names the file.
      if case .file = errors[firstError].origin { return }
      guard let argument = JoinedArgument(invalid: arguments) else { return }
      errors[firstError] = argument.explaining(errors[firstError])
      return
    }
    guard let argument = JoinedArgument(withLaterOption: arguments), let setting = all.last,
      setting.origin == .commandLine, let value = setting.value, !files.exists(value)
    else { return }
    joined.append((setting, argument))
  }

  private mutating func add(from origin: Origin, _ tokens: () throws(CommandError) -> [Token]) {
    do {
      for token in try tokens() {
        let settings = try parse(token, from: origin)
        try replace(token.flag, with: settings[0])
        all += settings
      }
    } catch {
      errors.append(error.at(origin))
    }
  }

  /// Removes the earlier setting of a flag that takes one value: the last one wins.
  private mutating func replace(_ flag: FlagSpec, with new: Setting) throws(CommandError) {
    switch flag.kind {
    case .list, .counter: return
    case .boolean, .single: break
    }
    guard let index = all.firstIndex(where: { $0.key == flag.key }) else { return }
    if flag.key == .consulHostPort {
      let shown = new.origin == .commandLine ? " " + quoted(new.value ?? "") : ""
      throw .usage(flag.name, "unexpected second argument\(shown); separate addresses by commas")
    }
    let old = all.remove(at: index)
    if old.value != new.value { warn(old, "is given more than once; the last value wins") }
  }

  private mutating func addFile(_ path: String) {
    do {
      let text = try files.read(context.resolve(path))
      let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
      for (number, line) in zip(1..., lines) {
        add(from: .file(path, line: number)) { () throws(CommandError) in
          try OptionsFile.tokens(in: line)
        }
        // Stop after ten errors. If this is the wrong file, every line may be an error.
        if errors.count >= 10 { break }
      }
    } catch {
      errors.append(error)
    }
  }

  /// Adds the settings from `VAULT_REDIRECTOR_*` variables, except those that a flag overrides.
  private mutating func addVariables() {
    let variables = environment.filter { name, value in
      name.hasPrefix(FlagSpec.variablePrefix) && !isKubernetesServiceLink(name, value)
    }
    if variables.isEmpty { return }
    let flags = FlagSpec.all.values.compactMap { flag in flag.variable.map { ($0, flag) } }
    let given = all
    all = []
    for (name, value) in variables.sorted(by: <) {
      // An unknown or invalid variable is an error, and not a warning: whoever set it may believe
      // that it protects something.
      guard let (_, flag) = flags.first(where: { $0.0 == name }) else {
        let isConsulAddress = name == FlagSpec.variablePrefix + OptionKey.consulHostPort.name
        let reason =
          isConsulAddress
          ? "Consul's address has another variable; use CONSUL_HTTP_ADDR"
          : "unknown variable; \(suggestion(for: name.uppercased(), among: flags.map(\.0)))"
        environmentError = .usage(name, reason)
        continue
      }
      let overriding = given.filter { $0.key == flag.key }
      guard overriding.isEmpty else {
        let own = try? parse(Token(flag: flag, value: value), from: .variable(name))
        if own?.elementsEqual(overriding, by: { ($0.value, $0.isOff) == ($1.value, $1.isOff) })
          != true
        {
          warnings.append("\(name): has no effect: \(flag.name) overrides it with another value")
        }
        continue
      }
      let count = errors.count
      add(from: .variable(name)) { [Token(flag: flag, value: value)] }
      if errors.count > count, flag.valueType == nil || listItems(value).isEmpty {
        environmentError = errors.last
      }
    }
    all += given
  }
}

/// Whether this looks like a variable that Kubernetes sets for a Service whose name begins with
/// vault-redirector: `…_SERVICE_HOST`, `…_SERVICE_PORT_HTTPS`, `…_PORT=tcp://10.0.0.1:8080`,
/// `…_PORT_443_TCP_ADDR`.
private func isKubernetesServiceLink(_ name: String, _ value: String) -> Bool {
  let protocols: [Substring] = ["TCP", "UDP", "SCTP"]
  let words = name.split(separator: "_", omittingEmptySubsequences: false)
  return words.indices.contains { index in
    let rest = Array(words[(index + 1)...])
    switch (words[index], rest.count) {
    case ("SERVICE", 1...): return rest == ["HOST"] || rest[0] == "PORT"
    case ("PORT", 0): return protocols.contains { value.hasPrefix($0.lowercased() + "://") }
    case ("PORT", 2...3):
      return UInt16(rest[0]) != nil && protocols.contains(rest[1])
        && (rest.count == 2 || ["PROTO", "PORT", "ADDR"].contains(rest[2]))
    default: return false
    }
  }
}
