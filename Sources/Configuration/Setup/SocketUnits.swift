/// The files with which systemd listens on the client ports, so that a restart refuses nobody.
enum SocketUnits {
  static let portPath = "\(SystemdUnit.directory)/\(SystemdUnit.socket).d/port.conf"
  static let passthroughPath = "\(SystemdUnit.directory)/\(SystemdUnit.passthroughSocket)"

  /// The flags that these files take the place of.
  static let flags: [OptionKey] = [.port, .bind, .passthroughListen]

  static func files(for configuration: DaemonConfiguration) -> [ManagedFile] {
    func listenLines(_ name: Endpoint.Name) -> [String] {
      configuration.endpoints.filter { $0.name == name }.map { endpoint in
        if case .dualStack = endpoint.source { return "ListenStream=\(endpoint.address.port)" }
        return "ListenStream=\(endpoint.address)"
      }
    }
    // At boot, sockets are bound before the network has its addresses.
    let freeBind = "FreeBind=yes"

    var port = ["# Written by vault-redirector-setup, from --port and --bind.", "[Socket]"]
    port += ["ListenStream="] + listenLines(.public)
    port += ["FileDescriptorName=\(configuration.tls == nil ? "http" : "https")", freeBind]
    var files = [ManagedFile(portPath, lines: port, affects: .sockets)]

    let relays = listenLines(.passthrough)
    if !relays.isEmpty {
      var unit = ["# Written by vault-redirector-setup, from --passthrough-listen."]
      unit += ["[Unit]", "Description=Passthrough clients of vault-redirector", ""]
      unit += ["[Socket]"] + relays + ["FileDescriptorName=passthrough", freeBind]
      unit += ["Service=\(SystemdUnit.service)", "# As in \(SystemdUnit.socket)."]
      unit += ["TriggerLimitIntervalSec=1min", "TriggerLimitBurst=100", ""]
      unit += ["[Install]", "WantedBy=sockets.target"]
      files.append(ManagedFile(passthroughPath, lines: unit, affects: .sockets))
    }
    return files
  }
}
