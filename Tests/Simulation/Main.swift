import Glibc

@main
enum Main {
  static func main() {
    let options = Options(Array(CommandLine.arguments.dropFirst()))
    guard let options, !options.needsHelp else {
      say(Options.usage)
      exit(options == nil ? 64 : 0)
    }
    if options.simulatesClusters { exit(ClusterRunner(options: options).run()) }
    if options.simulatesRelays { exit(RelayRunner(options: options).run()) }
    do {
      if options.isChild { exit(try runChild(options)) }
      exit(try Supervisor(options: options).run())
    } catch {
      say("\(error)\n")
      exit(70)
    }
  }

  private static func runChild(_ options: Options) throws -> Int32 {
    let child = Child(options: options)
    if let script = options.script { return try child.run(script) }
    return try child.runSeeds()
  }

  static func say(_ text: String) {
    let bytes = Array(text.utf8)
    // The array is readable during the call.
    _ = unsafe bytes.withUnsafeBytes { unsafe write(1, $0.baseAddress, $0.count) }
  }
}
