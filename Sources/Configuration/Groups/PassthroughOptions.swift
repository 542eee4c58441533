import ArgumentParser
import Frontend
import Passthrough
import ProxyProtocol

struct PassthroughOptions: ParsableArguments {
  enum Header: String, CaseIterable {
    case off, v1, v2
  }

  @Option(
    "Relay TCP connections on this address to the active node, for clients that cannot follow a "
      + "redirect. They may take half of --max-connections. (default: off)")
  var passthroughListen: TCPAddress?

  @Option("Version of the PROXY protocol header that gives Vault the client's address.")
  var passthroughProxyProtocol = Word(value: Header.v2)

  @Option("Idle timeout of a relayed connection.")
  var passthroughIdleTimeout = TimeLimit(seconds: 3600)
}

extension PassthroughSettings {
  init(_ options: Options, inbound: ProxyPolicy, _ budget: ConnectionBudget) {
    self.init()
    let spareSlots = max(0, (budget.byMemory ?? 0) - budget.connections)
    setBudget(connections: budget.connections, spareBytes: spareSlots * budget.bytesEach)
    self.inbound = inbound
    outbound = [.v1: .v1, .v2: .v2][options.passthrough.passthroughProxyProtocol.value]
    idleTimeout = options.passthrough.passthroughIdleTimeout.value
    proxyHeaderTimeout = options.timeouts.proxyHeaderTimeout.value
    handshakeTimeout = options.timeouts.handshakeTimeout.value
    lingerTimeout = options.timeouts.lingerTimeout.value
    hold = options.failover.holdPolicy
    logsConnections = options.logging.accessLog.value
  }

  /// The passthrough port's line in the output of `--check-config`.
  func summary(at endpoints: [Endpoint]) -> String {
    let addresses = endpoints.filter { $0.name == .passthrough }.map(\.address.description)
    return "passthrough: \(addresses.joined(separator: ", ")), "
      + "PROXY header to Vault: \(outbound.map { "\($0)" } ?? "off"), "
      + "idle timeout \(Delay(value: idleTimeout).defaultValueDescription)"
  }
}
