import ArgumentParser
import Redirect

struct FailoverOptions: ParsableArguments {
  @Option(
    "How long a request waits for an active node before it gets 503; 0: not at all. (default: "
      + "until 50s after the loss of the active node, but at least 10s and at most 28s)")
  var hold: Delay?

  @Option("Maximum requests that wait for an active node; at most half of --max-connections.")
  var holdMax = Count<1, 1_000_000>(value: 4096)

  @Option(
    "How long the last active node is used while neither Consul nor a probe can confirm it, at "
      + "least 2s; 0: no limit.")
  var staleLimit = Delay(seconds: 300)

  @Option(
    "How long /vault-redirector-health stays 200 while neither Consul nor a probe can confirm the "
      + "active node; 0: as long as clients are redirected.")
  var healthStale = Delay(seconds: 30)

  @Option("How long /vault-redirector-health stays 200 without an active node.")
  var healthGrace = Delay(seconds: 60)

  @Option(
    "How long a node is still used after it was deregistered from Consul; with --verify-target, "
      + "until a registered node reports itself active.")
  var vanishGrace = Delay(seconds: 5)

  @Option(
    "File in which the last target, the cluster and past leaders survive a restart. (default: "
      + "state.json in STATE_DIRECTORY, if that is set)")
  var stateFile: OutputFile?

  var holdPolicy: HoldPolicy {
    guard let hold else { return .standard }
    return .exactly(hold.value)
  }

  /// `--stale-limit`, raised to at least 2 s unless it is 0. A shorter limit could expire between
  /// two of Consul's responses, and drop the target although Consul works. A blocking query waits
  /// for up to half of the limit.
  var effectiveStaleLimit: Duration {
    staleLimit.value == .zero ? .zero : max(staleLimit.value, .seconds(2))
  }
}
