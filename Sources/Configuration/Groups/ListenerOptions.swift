import ArgumentParser
import Frontend
import ProxyProtocol

struct ListenerOptions: ParsableArguments {
  @Option("Port to listen on; 0 lets the kernel choose one.", short: "P")
  var port = Count<0, 65535>(value: 8080)

  @Option("IP addresses to listen on, or localhost; a list. (default: all, IPv4 and IPv6)")
  var bind: [IPAddress] = []

  @Option("Threads that serve connections. (default: one per CPU, within the CPU quota)")
  var workers: Count<1, 256>?

  @Option("Version of the PROXY protocol header that each connection must begin with.")
  var proxyProtocol = Word(value: ProxyProtocolMode.off)

  @Option(
    "Addresses or CIDR blocks of the load balancers that send that header; a list. Other peers are "
      + "rejected. (default: none; required with --proxy-protocol)")
  var proxyProtocolFrom: [Network] = []

  @Option(
    "Serve a status page, /metrics and health over plain HTTP on this address or Unix socket "
      + "(unix:/path), with 16 reserved connections. (default: off)")
  var admin: ListenAddress?

  @Flag(help: "Allow a non-loopback address for --admin.")
  var adminAllowRemote = false

  @Option(
    "Serve only /vault-redirector-health over plain HTTP on this address, which may be public, so "
      + "that health checks never queue behind clients. (default: off)")
  var healthListen: TCPAddress?

  func proxyPolicy() throws(CommandError) -> ProxyPolicy {
    if proxyProtocol.value == .off { return .off }
    guard !proxyProtocolFrom.isEmpty else {
      throw .usage(
        .proxyProtocol, "needs the load balancers' addresses in --proxy-protocol-from")
    }
    return ProxyPolicy(mode: proxyProtocol.value, sources: proxyProtocolFrom.map(\.value))
  }
}
