import Configuration
import Sys

/// The files with which systemd listens on the client ports, so that a restart refuses nobody.
enum SocketUnits {
  /// The flags that these files take the place of.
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
        // For the daemon, `::` has no IPv4 clients. For systemd, it has them by default.
        lines.append("BindIPv6Only=ipv6-only")
      } else if facts.isIPv6OnlyByDefault, endpoints.contains(where: \.isDualStack) {
        // Not on other hosts: a changed file reopens the sockets, so a repeated set-up would drain.
        // So if `net.ipv6.bindv6only` is set later, the passthrough port refuses IPv4 until
        // `vault-redirector-setup --update` has run.
        lines.append("BindIPv6Only=both")
      }
      return lines
    }
    // At boot, sockets are bound before the network has its addresses.
    let freeBind = "FreeBind=yes"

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

  /// systemd refuses to start a socket while its service runs, so a restart of both would leave the
  /// port closed. `Requires=` would let one socket stop everything, and can leave the service down.
  ///
  /// If the socket's port.conf was deleted and is restored by hand, `daemon-reload` is not enough:
  /// systemd has closed its own descriptor, so the socket and the service must both be restarted.
  /// Until then the diagnosis passes, although the next start would get no socket. `--update` does
  /// all of that.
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

  /// Compares the addresses that systemd has with those of the flags.
  ///
  /// - Returns: a warning for each address that another drop-in has added.
  /// - Throws: that another drop-in has removed an address.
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
  /// How `SystemdUnit.listenAddresses` may spell this address. A bare port is IPv4 on a host
  /// without IPv6.
  fileprivate var spellings: [String] {
    let host = address.host.prefix { $0 != "%" }
    let own = address.family == .ipv6 ? "[\(host)]:\(address.port)" : "\(host):\(address.port)"
    return [own] + (isDualStack ? ["0.0.0.0:\(address.port)"] : [])
  }
}
