import Configuration
import Handover

/// A TCP port of one of the service's socket units, on which the running process does not listen.
///
/// systemd does not report this. A socket whose address has changed at a `daemon-reload` stays
/// active, and a service that starts without its socket is active too. No client could tell either:
/// a request would count as a failure of the listener, and a connect would start a stopped service.
struct MissingPort: Equatable, CustomStringConvertible {
  let socket: String
  let port: UInt16

  var drainReason: DrainReason { .missingPort(port, ofSocket: socket) }
  var description: String { drainReason.description }

  /// Empty without a process, or if its sockets cannot be read.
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
