import Discovery
import Glibc
import Sys
import TLS

/// What `--check-config` and `--diagnose` can tell about this host without listening or writing.
package struct HostCheck {
  package private(set) var errors: [CommandError] = []
  package private(set) var warnings: [String] = []
  /// The endpoints on which this user may not listen. They cause warnings and not errors, since the
  /// service may run as another user.
  package private(set) var refusedEndpoints: [(name: Endpoint.Name, error: CommandError)] = []

  package init(_ configuration: DaemonConfiguration) {
    if let path = configuration.tls?.ticketStatePath,
      let warning = TicketKeyState.check(path: path, at: WallClock.now())
    {
      warnings.append("--ticket-key-state: \(warning)")
    }
    // Check only an explicit `--state-file`: systemd provides the default file's directory.
    if configuration.settings[.stateFile] != nil, let path = configuration.stateFile,
      let problem = Self.stateFileProblem(path)
    {
      warnings.append("--state-file: \(redacted(path)): \(problem)")
    }
    for endpoint in configuration.endpoints { check(endpoint) }
  }

  private static func stateFileProblem(_ path: String) -> String? {
    do { _ = try SavedState.replaceableFile(at: path) } catch { return "\(error)" }
    return ReplaceableFile.directoryProblem(
      of: path, remedy: "create it, or set StateDirectory= in the unit and restart the service")
  }

  /// Whether this host has the address, and this user may listen on it.
  private mutating func check(_ endpoint: Endpoint) {
    do {
      switch endpoint.source {
      case .activated: break
      case .unix(let path): try path.check()
      case .address: try endpoint.address.checkBindable()
      // Check only IPv4, since a host may lack IPv6.
      case .dualStack: try SocketAddress(ipv4: 0, port: endpoint.address.port).checkBindable()
      }
    } catch {
      let failure = endpoint.cannotListen(error)
      switch (error.code, endpoint.source) {
      // Only a warning: the service may run as another user, and systemd may create the socket's
      // directory at startup.
      case (EACCES, .unix), (ENOENT, .unix):
        warnings.append(failure.message)
        refusedEndpoints.append((endpoint.name, failure))
      // A busy port is no error: it may belong to the running service.
      case (EADDRINUSE, .address), (EADDRINUSE, .dualStack): break
      case (EACCES, _):
        warnings.append(failure.message + ": a service needs CAP_NET_BIND_SERVICE for this port")
        refusedEndpoints.append((endpoint.name, failure))
      default: errors.append(failure)
      }
    }
  }
}
