import ArgumentParser
import Frontend
import ProxyProtocol
import Sys
import Telemetry

/// The options for the listeners.
struct ListeningOptions: ParsableArguments {
  /// What the access log shows of a request's target.
  enum LoggedTarget: String, CaseIterable, ExpressibleByArgument {
    case off, path
  }

  @Option(
    help: ArgumentHelp(
      "IP address to listen on; repeatable. (default: all, IPv4 and IPv6)", valueName: "address"))
  var bind: [String] = []

  @Option(
    help: "Threads that serve connections. (default: one for each CPU, within the CPU quota)",
    in: 1...256)
  var workers: Int?

  @Flag(help: "Let a TLS port redirect to http, where everybody on the way can read tokens.")
  var allowDowngrade = false

  @Flag(
    help: ArgumentHelp(
      "Redirect writes relayed by Vault Agent or Proxy, and CLI snapshots, although these clients "
        + "mishandle a redirect. (default: they get 421)"))
  var allowUnsafeRedirects = false

  @Option(help: "Version of the PROXY protocol header that each connection must begin with.")
  var proxyProtocol = ProxyProtocolMode.off

  @Option(
    help: ArgumentHelp(
      "Load balancers that may connect and send that header, as addresses or CIDR blocks separated "
        + "by commas; others are refused. (default: none; required with --proxy-protocol)",
      valueName: "blocks"))
  var proxyProtocolFrom: String?

  @Option(
    help: ArgumentHelp(
      "Serve a status page, /metrics and health in plain HTTP on this address and port, or Unix "
        + "socket (unix:/path), too; 16 connections are kept for it. (default: off)",
      valueName: "address:port"))
  var admin: String?

  @Flag(help: "Let --admin be an address that other machines can reach.")
  var adminAllowRemote = false

  @Option(
    help: ArgumentHelp(
      "Serve /vault-redirector-health alone, in plain HTTP, on this address and port, which may be "
        + "public: for load balancers, whose checks then never wait behind clients. (default: off)",
      valueName: "address:port"))
  var healthListen: String?

  @Option(help: "Log a line for each request.")
  var accessLog = Switch.off

  @Option(
    help: "What --access-log shows of a request's target: nothing, or the path without its query.")
  var logPath = LoggedTarget.path

  @Option(help: "Format of the log: key=value pairs, or a JSON object on each line.")
  var logFormat = LogLine.Format.logfmt
}

/// The value of an option that is `on` or `off`.
enum Switch: String, CaseIterable, ExpressibleByArgument {
  case on, off
}

extension ProxyProtocolMode: ExpressibleByArgument {}

extension LogLine.Format: ExpressibleByArgument {}

extension ExpressibleByArgument where Self: CaseIterable & RawRepresentable<String> {
  /// Like the library's, which makes a key path each time.
  static var allValueStrings: [String] { allCases.map { $0.rawValue } }
}

extension ProxyPolicy {
  /// Reads the options for the PROXY protocol.
  ///
  /// - Throws: wrong use, if the addresses are missing or invalid.
  init(_ options: ListeningOptions) throws(StartupError) {
    switch (options.proxyProtocol, options.proxyProtocolFrom) {
    case (.off, _): self = .off
    case (_, nil):
      throw .usage(
        "--proxy-protocol-from", "--proxy-protocol needs it: name the load balancers' addresses")
    case (let mode, let text?):
      var sources: [AddressBlock] = []
      for part in text.split(separator: ",", omittingEmptySubsequences: false) {
        guard let block = AddressBlock(part) else {
          throw .usage("--proxy-protocol-from", "`\(part)` is not an address or a CIDR block")
        }
        sources.append(block)
      }
      self.init(mode: mode, sources: sources)
    }
  }
}

extension AccessLogMode {
  init(_ options: ListeningOptions) {
    switch (options.accessLog, options.logPath) {
    case (.off, _): self = .off
    case (.on, .off): self = .withoutPath
    case (.on, .path): self = .withPath
    }
  }
}
