/// The part of `vault-redirector-setup` that decides. That script starts this program with
/// `--plan-setup STAGE ENVIRONMENT_FILE GROUP` before its own arguments. Both are in one package, so
/// this is no released interface.
extension Command {
  static let setupFlag = "--plan-setup"

  init(setupArguments: [String], environment: [String: String]) throws(StartupError) {
    guard setupArguments.count >= 3 else {
      throw .usage(Self.setupFlag, "is internal; run vault-redirector-setup")
    }
    let stage = setupArguments[0]
    let words = Array(setupArguments.dropFirst(3))
    if words.contains("-h") || words.contains("--help") {
      self = .show(SetupArguments.help)
      return
    }
    let arguments = try SetupArguments(words)
    let host = try SetupHost(
      stage: stage, environmentFile: setupArguments[1], group: setupArguments[2])
    self = .planSetup(
      try SetupRequest(arguments, environment: environment, host: host), stage: stage)
  }
}
