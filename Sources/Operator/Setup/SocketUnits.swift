import Configuration
import Sys

/// Generates the units and drop-ins that make systemd listen on the client ports. The ports then
/// stay open while the daemon restarts.
enum SocketUnits {
  /// The flags whose values go into these files instead of the environment file.
  static let flags: [OptionKey] = [.port, .bind, .passthroughListen]

  static func files(for configuration: DaemonConfiguration, _ facts: HostFacts) -> [ManagedFile] {
    let layout = facts.layout
    func listenLines(_ name: Endpoint.Name) -> [String] {
      var lines: [String] = []
      var hasIPv6Wildcard = false
      let endpoints = configuration.endpoints.filter { $0.name == name }
      for endpoint in endpoints {
        let address = endpoint.address
        lines.append("ListenStream=\(endpoint.isDualStack ? "\(address.port)" : "\(address)")")
        if !endpoint.isDualStack, address.isUnspecified, address.family == .ipv6 {
          hasIPv6Wildcard = true
        }
      }
      if hasIPv6Wildcard {
        // The daemon treats `::` as IPv6 only, but by default systemd accepts IPv4 there too.
        lines.append("BindIPv6Only=ipv6-only")
      } else if facts.isIPv6OnlyByDefault, endpoints.contains(where: \.isDualStack) {
        // With the sysctl `net.ipv6.bindv6only`, systemd accepts no IPv4 on a bare port unless the
        // unit has this line. Hosts without the sysctl do not get the line: adding it to their
        // existing files would reopen the sockets, and so drain the service.
        //
        // Known limit: if the sysctl is set later, the passthrough port refuses IPv4 until
        // `vault-redirector-setup --update` has run.
        lines.append("BindIPv6Only=both")
      }
      return lines
    }
    // `FreeBind=` lets systemd bind the sockets at boot, before the host has its addresses.
    let freeBind = "FreeBind=yes"

    // Known limit: if someone deletes this drop-in, port.conf, systemd closes its descriptor of the
    // port at a `daemon-reload`. Restoring the file and reloading does not reopen that descriptor.
    // The diagnosis then passes, but the service's next start would get no socket. The socket and
    // the service must both be restarted, as `--update` does when it restores the file.
    var port = ["# Written by vault-redirector-setup, from --port and --bind.", "[Socket]"]
    port += ["ListenStream="] + listenLines(.public)
    port += ["FileDescriptorName=\(configuration.tls == nil ? "http" : "https")", freeBind]
    var files = [ManagedFile(layout.portDropIn, lines: port, affects: .sockets)]

    let relays = listenLines(.passthrough)
    if !relays.isEmpty {
      var unit = ["# Written by vault-redirector-setup, from --passthrough-listen."]
      unit += ["[Unit]", "Description=Passthrough clients of vault-redirector", ""]
      unit += ["[Socket]"] + relays + ["FileDescriptorName=passthrough", freeBind]
      unit += ["Service=\(SystemdUnit.service)", "# As in \(SystemdUnit.socket)."]
      unit += ["TriggerLimitIntervalSec=1min", "TriggerLimitBurst=100", ""]
      unit += ["[Install]", "WantedBy=sockets.target"]
      files.append(ManagedFile(layout.passthroughUnit, lines: unit, affects: .sockets))
    }
    let sockets = [SystemdUnit.socket] + (relays.isEmpty ? [] : [SystemdUnit.passthroughSocket])
    return files + [serviceDropIn(wanting: sockets, in: layout)]
  }

  /// The drop-in that starts the sockets whenever the service starts.
  ///
  /// systemd refuses to start a socket while its service runs, so restarting both units would leave
  /// the socket stopped. With `Wants=`, the service's start opens the socket again. `Requires=` is
  /// too strong: stopping one socket would stop the service, and could leave it down.
  private static func serviceDropIn(wanting sockets: [String], in layout: Layout) -> ManagedFile {
    let lines = [
      "# Written by vault-redirector-setup.",
      "[Unit]",
      "# Each start of the service opens its sockets, also one that was stopped by hand.",
      "Wants=\(sockets.joined(separator: " "))",
      "",
      "[Service]",
      "# Without its socket, the service fails instead of listening on another port.",
      "Environment=\(DaemonConfiguration.socketOnlyVariable)=1",
    ]
    return ManagedFile(layout.socketsDropIn, lines: lines, affects: .nothing)
  }

  /// Compares the addresses of the socket units, as systemd has loaded them, with the flags.
  ///
  /// - Returns: A warning for each address that another drop-in has added.
  /// - Throws: If another drop-in has removed an address.
  static func check(
    _ units: [SystemdUnit], against configuration: DaemonConfiguration
  ) throws(CommandError) -> [String] {
    var warnings: [String] = []
    for unit in units {
      let name: Endpoint.Name = unit.name == SystemdUnit.socket ? .public : .passthrough
      let endpoints = configuration.endpoints.filter { $0.name == name }
      if endpoints.isEmpty { continue }
      let files = "see `systemctl cat \(unit.name)`"
      var others = unit.listenAddresses
      for endpoint in endpoints {
        let count = others.count
        others.removeAll(where: endpoint.spellings.contains)
        guard others.count == count else { continue }
        throw CommandError(
          exitCode: .configuration,
          message:
            "\(endpoint.flags.joined(separator: ", ")): a later drop-in replaces the address "
            + "\(endpoint.address); remove its ListenStream= (\(files))")
      }
      warnings += others.map { "another drop-in also listens on \($0); \(files)" }
    }
    return warnings
  }
}

extension Endpoint {
  /// The forms in which `SystemdUnit.listenAddresses` may show this address. On a host without
  /// IPv6, systemd shows a dual-stack port as `0.0.0.0:PORT`.
  fileprivate var spellings: [String] {
    let host = address.host.prefix { $0 != "%" }
    let own = address.family == .ipv6 ? "[\(host)]:\(address.port)" : "\(host):\(address.port)"
    return [own] + (isDualStack ? ["0.0.0.0:\(address.port)"] : [])
  }
}
