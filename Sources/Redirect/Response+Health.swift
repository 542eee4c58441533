import HTTP1
import Sys

extension Response {
  /// The response to `GET /vault-redirector-health`: a JSON object with the keys of the Python
  /// vault-redirector 0.2.0, and the age of the information. Any client can read this response, so
  /// it omits the other nodes and the errors, which the admin port shows.
  ///
  /// The status is 200 if `readiness.isReady`, and otherwise 503.
  static func health(_ readiness: Readiness, settings: RedirectSettings) -> Response {
    let snapshot = readiness.snapshot
    let status = snapshot.status
    let age = status.lastSuccess.map {
      (readiness.now.monotonic - $0.monotonic).components.seconds
    }
    let isConsul = status.source == .consul

    let json = JSONText { json in
      json.member("healthy", readiness.isReady)
      json.member("application", "vault-redirector")
      json.member("version", settings.version)
      json.member("source", settings.sourceURL)
      json.member("consul_host_port", settings.consulHostPort?.clipped(to: addressBytesMax))
      json.member("active_vault", snapshot.node?.target.authority)
      json.member(
        "last_consul_poll",
        isConsul ? status.lastSuccess.map { WallClock.text($0.epochSeconds) } : nil)
      json.member("since", snapshot.since.map { WallClock.text($0.epochSeconds) })
      if readiness.isInGrace { json.member("in_grace", true) }
      if readiness.isStale { json.member("stale", true) }
      if readiness.isDraining { json.member("stopping", true) }
      json.object("discovery") { json in
        json.member("source", status.source.rawValue)
        json.member("state", status.state.rawValue)
        json.member("age_seconds", age)
      }
    }
    return Response(
      status: readiness.isReady ? 200 : 503,
      fields: readiness.isReady ? "" : "Retry-After: 1\r\n", body: json.bytes)
  }

  /// The limit for Consul's address, which may list many agents. The body must fit into
  /// `responseBytesMax`, even after escaping.
  private static let addressBytesMax = 256
}
