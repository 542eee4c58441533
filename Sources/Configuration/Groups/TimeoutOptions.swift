import ArgumentParser
import Frontend

private let defaults = FrontendLimits().timeouts

struct TimeoutOptions: ParsableArguments {
  @Option("Timeout for a PROXY protocol header.")
  var proxyHeaderTimeout = TimeLimit(defaults.proxyHeader)

  @Option(
    "Timeout for a TLS handshake, which may be queued for six times as long, and for the first "
      + "byte on the passthrough port.")
  var handshakeTimeout = TimeLimit(defaults.handshake)

  @Option("Queueing delay of TLS handshakes above which the newest are served first.")
  var handshakeDelayTarget = TimeSpan<1>(value: defaults.handshakeDelayTarget)

  @Option("Timeout for a complete request head.")
  var headTimeout = TimeLimit(defaults.head)

  @Option("Timeout for a request body.")
  var bodyTimeout = TimeLimit(defaults.body)

  @Option("Timeout for a client to read its response.")
  var writeTimeout = TimeLimit(defaults.write)

  @Option("Idle timeout of a connection: more than an AWS ELB's 60s, less than an NLB's 350s.")
  var keepAliveTimeout = TimeLimit(defaults.keepAlive)

  @Option("Timeout for a client to close the connection after the last response.")
  var lingerTimeout = TimeLimit(defaults.linger)

  func apply(to timeouts: inout FrontendLimits.Timeouts) {
    timeouts.proxyHeader = proxyHeaderTimeout.timeout
    timeouts.handshake = handshakeTimeout.timeout
    timeouts.handshakeDelayTarget = handshakeDelayTarget.value
    timeouts.head = headTimeout.timeout
    timeouts.body = bodyTimeout.timeout
    timeouts.write = writeTimeout.timeout
    timeouts.keepAlive = keepAliveTimeout.timeout
    timeouts.linger = lingerTimeout.timeout
  }
}
