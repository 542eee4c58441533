import ArgumentParser
import Frontend
import Sys

private let defaults = FrontendLimits().timeouts

struct ShutdownOptions: ParsableArguments {
  @Option(
    "How long to keep serving after SIGTERM while health checks fail, so that load balancers can "
      + "move to another server.")
  var drainDelay = Delay(seconds: 0)

  @Option("Time over which idle connections are closed; at most half of --shutdown-timeout.")
  var closeSpread = Delay(defaults.closeSpread)

  @Option("How long in-flight requests may take to finish.")
  var shutdownTimeout = TimeLimit(defaults.shutdown)

  func apply(to timeouts: inout FrontendLimits.Timeouts) {
    timeouts.shutdown = shutdownTimeout.timeout
    timeouts.closeSpread = Timeout(min(closeSpread.value, shutdownTimeout.value / 2))
  }
}
