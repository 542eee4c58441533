import Redirect
import Sys
import TLS
import Telemetry

extension StatusReport {
  /// The report as JSON; docs/endpoints.md lists the main keys. Long lists are truncated to fit
  /// `bytesMax`, and `…_left_out` counts the omitted items.
  ///
  /// - Only two keys can be absent: `passthrough` without a passthrough port, and `failover` in an
  ///   item of `changes`.
  /// - `verified` says whether the nodes are probed.
  /// - A node's `certificate_not_after` is when its leaf or its CA expires, whichever is first. It
  ///   is null if `NodeReport.certificates` is empty.
  package func json(bytesMax: Int) -> [UInt8] { fitting(bytesMax) { $0.json } }

  private var json: [UInt8] {
    let json = JSONText { json in
      json.member("application", "vault-redirector")
      json.member("version", setup.version)
      json.member("host", setup.host)
      json.member("started", WallClock.text(setup.started.epochSeconds))
      json.member("uptime_seconds", uptime.components.seconds)
      json.member("severity", severity.rawValue)
      let problems = excerpt(self.problems)
      json.list("problems", problems.items) { json, problem in
        json.member("severity", problem.severity.rawValue)
        json.member("text", problem.text)
      }
      json.member("problems_left_out", problems.leftOut)
      json.member("live", isAlive)
      json.member("ready", readiness.isReady)
      json.member("draining", readiness.isDraining)
      writeNodes(to: &json)
      writeExpiring(to: &json)
      writeTraffic(to: &json)
    }
    return json.bytes
  }

  private func writeNodes(to json: inout JSONText) {
    json.member("active_node", snapshot.node?.name)
    json.member("active_address", snapshot.node?.target.authority)
    json.member("active_since", snapshot.since.map { WallClock.text($0.epochSeconds) })
    let status = snapshot.status
    json.object("discovery") { json in
      json.member("source", status.source.rawValue)
      json.member("state", status.state.rawValue)
      json.member("age_seconds", responseAge?.components.seconds)
      json.member("last_error", status.lastError)
      json.member("verified", status.isVerified)
    }
    json.list("nodes", nodes.items) { json, node in
      json.member("name", node.name)
      json.member("address", node.address)
      json.member("state", node.state.rawValue)
      json.member("active", isActive(node))
      json.member("reason", node.reason)
      json.member("certificate_not_after", node.certificateNotAfter.map { WallClock.text($0) })
    }
    json.member("nodes_left_out", nodes.leftOut)
    json.list("changes", snapshot.changes.reversed()) { json, change in
      json.member("time", WallClock.text(change.time.epochSeconds))
      json.member("active_node", change.node?.name)
      json.member("active_address", change.node?.target.authority)
      guard let failover = change.failover else { return }
      json.object("failover") { json in
        json.member("gap_ms", failover.gap.wholeNanoseconds / 1_000_000)
        json.member("held", failover.clients.held)
        json.member("abandoned", failover.clients.abandoned)
        json.member("refused", failover.clients.refused)
        json.member("longest_wait_ms", failover.clients.longestWait.wholeNanoseconds / 1_000_000)
      }
    }
  }

  private func writeExpiring(to json: inout JSONText) {
    for (key, list) in [
      ("certificates", certificates(.leaf, .chain, .outbound, .serverAuthority)),
      ("client_cas", certificates(.clientAuthority)),
      ("revocation_lists", revocationLists),
    ] {
      json.list(key, list.items) { json, one in
        if let role = one.certificate?.role { json.member("role", role.rawValue) }
        json.member(key == "revocation_lists" ? "issuer" : "subject", one.name)
        json.member("not_after", WallClock.text(one.end))
        json.member("days_left", one.daysLeft(at: now))
        json.member("lifetime_seconds", one.lifetimeSeconds)
        json.member("severity", one.severity(at: now).rawValue)
      }
      json.member("\(key)_left_out", list.leftOut)
    }
  }

  private func writeTraffic(to json: inout JSONText) {
    let traffic = process.traffic.latest
    json.object("connections") { json in
      json.member("open", traffic.connections)
      json.member("max", setup.connectionsMax)
    }
    json.object("held_requests") { json in
      json.member("open", traffic.heldRequests)
      json.member("max", setup.heldMax)
    }
    if let relay = traffic.passthrough {
      json.object("passthrough") { json in
        json.member("open", relay.connections)
        json.member("held", relay.held)
        json.member("max", relay.limit)
        json.member("total", relay.accepted)
      }
    }
    json.object("unsafe_redirects_refused") { json in
      for tally in unsafeRedirects {
        json.member(tally.reason.rawValue, tally.count)
      }
    }
    let rates: KeyValuePairs<String, (Traffic) -> UInt64> = [
      "requests": \.requests, "redirects": \.redirects, "tls_handshakes": \.handshakes,
    ]
    for (key, count) in rates {
      json.object(key) { json in
        json.member("total", count(traffic))
        json.member("per_second", rate: process.traffic.perSecond(count))
      }
    }
  }
}
