import Configuration
import Handover

/// A TCP port that one of the service's socket units names, but on which the daemon does not
/// listen.
///
/// This happens if a socket's address changes at a `daemon-reload`, or if the service starts
/// without its socket. systemd still reports the units as active, so the daemon's ports are read
/// from /proc. Testing the port as a client would have side effects: a request would count as a
/// failure of the listener, and even a bare connection would start a stopped service.
struct MissingPort: Equatable, CustomStringConvertible {
  let socket: String
  let port: UInt16

  var drainReason: DrainReason { .missingPort(port, ofSocket: socket) }
  var description: String { drainReason.description }

  /// The service's missing ports. Empty if it has no process, or /proc does not show its ports.
  static func all(of service: SystemdUnit, on host: any Host) throws(CommandError) -> [MissingPort]
  {
    guard let open = host.listeningPorts(of: service) else { return [] }
    return try host.units(service.socketNames).filter(service.uses).flatMap { socket in
      Set(socket.tcpPorts).subtracting(open).sorted().map {
        MissingPort(socket: socket.name, port: $0)
      }
    }
  }
}
