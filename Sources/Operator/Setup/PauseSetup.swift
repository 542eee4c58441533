import Configuration
import Redirect
import Sys

/// Handles `--pause`: checks that a pause can work, and builds the drop-ins for Vault's units.
struct PauseSetup {
  /// Vault's default API and cluster ports.
  private static let vaultPorts: [UInt16] = [8200, 8201]

  /// The redirectors to pause, each as `NAME:PORT`. Empty without `--pause`.
  private(set) var redirectors: [String] = []
  private(set) var dropIns: [ManagedFile] = []
  private(set) var warnings: [String] = []
  /// Whether a Vault on this host will pause the redirectors: its unit gets the drop-in, and is
  /// started or enabled. The unit's mere existence proves little, because installing Vault's
  /// package for its CLI also installs the unit.
  private(set) var pausesHere = false

  init(_ request: SetupRequest, _ finding: ClusterFinding, recorded: Checksums, host: any Host)
    throws(CommandError)
  {
    let names = try request.settings[.pause].map(RedirectorName.init)
    if names.isEmpty { return }
    guard let admin = request.configuration.endpoints.first(where: { $0.name == .admin }),
      admin.unixAddress == nil
    else { throw .usage("--pause", "needs a TCP port as --admin, not a Unix socket") }
    for name in names {
      let port = name.port ?? admin.address.port
      try check(name, port: port, admin: admin.address, finding, host)
      redirectors.append("\(name.host):\(port)")
    }

    let units = try host.units(SystemdUnit.vaultServices)
    guard units.isEmpty || host.hasProgram("curl") else {
      throw CommandError(exitCode: .configuration, message: "--pause: needs curl; install it")
    }
    for unit in units where unit.isLoaded {
      dropIns.append(try PauseDropIn(for: unit, redirectors: redirectors, host: host).file)
    }
    // Also update the drop-ins of units that are masked or gone, since those units may come back.
    // systemd does not list such a unit's files, so start from the existing drop-in.
    for path in recorded.byPath.keys.filter(host.layout.isPauseDropIn).sorted() {
      guard !hasDropIn(at: path), let text = try host.text(path) else { continue }
      dropIns.append(PauseDropIn(updating: text, at: path, redirectors: redirectors).file)
    }
    pausesHere = units.contains { unit in
      (unit.isStarted || unit.isEnabled)
        && hasDropIn(at: host.layout.pauseDropIn(ofUnit: unit.name))
    }
  }

  private func hasDropIn(at path: String) -> Bool { dropIns.contains { $0.path == path } }

  private mutating func check(
    _ name: RedirectorName, port: UInt16, admin: SocketAddress, _ finding: ClusterFinding,
    _ host: any Host
  ) throws(CommandError) {
    let isNodePort = finding.nodes.contains { $0.address.hasSuffix(":\(port)") }
    if port != admin.port, isNodePort || Self.vaultPorts.contains(port) {
      throw .usage(
        "--pause", "\(port) is Vault's port; give the redirectors' admin port, or leave it out")
    }
    let addresses = host.addresses(of: name.bareHost)
    if addresses.isEmpty {
      let problem = "--pause: \(name.host) does not resolve, so nothing there would pause"
      // If no active node was found either, only warn, because this may be the build of a machine
      // image, before the nodes and their DNS names exist.
      guard finding.target == nil else {
        throw CommandError(exitCode: .unavailable, message: problem)
      }
      warnings.append(problem)
    }
    if admin.isLoopback, !addresses.allSatisfy(\.isLoopback) {
      throw .usage(
        "--pause",
        "\(name.host) cannot reach --admin \(admin), which is loopback; leave --admin out, or give "
          + "--pause \(admin)")
    }
  }
}
