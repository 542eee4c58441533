/// The options on the command line.
struct Options {
  var seed: UInt64 = 0
  var isSeedGiven = false
  /// How many connections, or clusters, to simulate.
  var lives = Int.max
  var seconds = Int.max
  var scripts = Int.max
  var repeatsOneSeed: Bool { scripts == 1 }
  /// The script to run, for connections or for clusters.
  var scriptBytes: [UInt8]?
  var script: Script? { scriptBytes.map { Script(bytes: $0) } }
  /// Simulates clusters instead of connections.
  var simulatesClusters = false
  /// Simulates the passthrough port instead.
  var simulatesRelays = false
  /// A directory with one script in each file. These scripts run first.
  var corpus: String?
  var isChild = false
  var isTracing = false
  /// How many seconds the search for a shorter script may take.
  var shrinkSeconds = 20
  /// After this many seconds a script counts as hanging.
  var timeoutSeconds: UInt32 = 60
  var needsHelp = false

  static let usage = """
    usage: Simulation [--lives N] [--seconds S] [--seed SEED] [--script HEX] [--shrink S]

      --lives N      stops after N connections
      --seconds S    stops after S seconds of processor time
      --seed SEED    starts with this seed and continues with the next (default: random)
      --scripts N    stops after N scripts; with 1 it repeats a single seed
      --corpus DIR   runs the scripts in the files of this directory first
      --script HEX   runs only this script
      --shrink S     looks for a shorter script for S seconds (20)
      --clusters     simulates clusters instead of connections
      --relays       simulates the passthrough port instead
      --trace        with --script: prints what happened to each client
      --patience S   treats a script as hanging after S seconds of processor time (60)

    """

  /// Nil if an option is unknown, or its value is missing or invalid.
  init?(_ arguments: [String]) {
    var rest = arguments[...]
    while let name = rest.popFirst() {
      switch name {
      case "--child": isChild = true
      case "--trace": isTracing = true
      case "--clusters": simulatesClusters = true
      case "--relays": simulatesRelays = true
      case "-h", "--help": needsHelp = true
      default:
        guard let value = rest.popFirst() else { return nil }
        let isValid = set(name, value)
        guard isValid else { return nil }
      }
    }
    if !isSeedGiven { seed = UInt64.random(in: 1...999_999_999) }
  }

  private mutating func set(_ name: String, _ value: String) -> Bool {
    if name == "--script" {
      scriptBytes = [UInt8](hexadecimal: value)
      return scriptBytes != nil
    }
    if name == "--corpus" {
      corpus = value
      return true
    }
    guard let number = UInt64(value) else { return false }
    switch name {
    case "--seed":
      seed = number
      isSeedGiven = true
    case "--lives": lives = Int(clamping: number)
    case "--seconds": seconds = Int(clamping: number)
    case "--scripts": scripts = Int(clamping: number)
    case "--shrink": shrinkSeconds = Int(clamping: number)
    case "--patience": timeoutSeconds = UInt32(clamping: number)
    default: return false
    }
    return true
  }
}
