import Redirect
import Sys
import TLS
import Telemetry

extension StatusReport {
  /// The report as JSON; docs/operations.md lists its keys. Long lists are truncated to fit
  /// `bytesMax`.
  package func json(bytesMax: Int) -> [UInt8] { fitting(bytesMax) { $0.json } }

  private var json: [UInt8] {
    var json = JSONText()
    json.open("{")
    json.member("application", "vault-redirector")
    json.member("version", setup.version)
    json.member("host", setup.host)
    json.member("started", WallClock.text(setup.started.epochSeconds))
    json.member("uptime_seconds", uptime.components.seconds)
    json.member("severity", severity.rawValue)
    let problems = excerpt(self.problems)
    json.list("problems", problems.shown) { json, problem in
      json.member("severity", problem.severity.rawValue)
      json.member("text", problem.text)
    }
    json.member("problems_left_out", Int64(problems.leftOut))
    json.member("live", isAlive)
    json.member("ready", readiness.isReady)
    json.member("draining", readiness.isDraining)
    writeNodes(to: &json)
    writeExpiring(to: &json)
    writeTraffic(to: &json)
    json.close("}")
    return json.bytes
  }

  private func writeNodes(to json: inout JSONText) {
    json.member("active_node", snapshot.node?.name)
    json.member("active_address", snapshot.node?.target.authority)
    json.member("active_since", snapshot.since.map { WallClock.text($0.epochSeconds) })
    let status = snapshot.status
    json.open("{", key: "discovery")
    json.member("source", status.source.rawValue)
    json.member("state", status.state.rawValue)
    json.member("age_seconds", answerAge?.components.seconds)
    json.member("last_error", status.lastError)
    json.member("verified", status.isVerified)
    json.close("}")
    json.list("nodes", nodes.shown) { json, node in
      json.member("name", node.name)
      json.member("address", node.address)
      json.member("state", node.state.rawValue)
      json.member("active", isActive(node))
      json.member("reason", node.reason)
    }
    json.member("nodes_left_out", Int64(nodes.leftOut))
    json.list("changes", snapshot.changes.reversed()) { json, change in
      json.member("time", WallClock.text(change.time.epochSeconds))
      json.member("active_node", change.node?.name)
      json.member("active_address", change.node?.target.authority)
    }
  }

  private func writeExpiring(to json: inout JSONText) {
    for (key, list) in [
      ("certificates", certificates(.leaf, .chain, .outbound)),
      ("client_cas", certificates(.clientAuthority)),
      ("revocation_lists", revocationLists),
    ] {
      json.list(key, list.shown) { json, one in
        if case .certificate(let role, _, _) = one { json.member("role", role.rawValue) }
        json.member(key == "revocation_lists" ? "issuer" : "subject", one.name)
        json.member("not_after", WallClock.text(one.end))
        json.member("days_left", one.daysLeft(at: now))
        json.member("lifetime_seconds", one.lifetimeSeconds)
        json.member("severity", one.severity(at: now).rawValue)
      }
      json.member("\(key)_left_out", Int64(list.leftOut))
    }
  }

  private func writeTraffic(to json: inout JSONText) {
    let traffic = pulse.traffic.latest
    json.open("{", key: "connections")
    json.member("open", Int64(traffic.connections))
    json.member("max", Int64(setup.connectionsMax))
    json.close("}")
    json.open("{", key: "held_requests")
    json.member("open", Int64(traffic.heldRequests))
    json.member("max", Int64(setup.heldMax))
    json.close("}")
    if let relay = traffic.passthrough {
      json.open("{", key: "passthrough")
      json.member("open", Int64(relay.connections))
      json.member("held", Int64(relay.held))
      json.member("max", Int64(relay.limit))
      json.member("total", Int64(clamping: relay.accepted))
      json.close("}")
    }
    json.open("{", key: "unsafe_redirects_refused")
    for tally in unsafeRedirects {
      json.member(tally.reason.rawValue, Int64(clamping: tally.count))
    }
    json.close("}")
    for (key, count) in Self.rates {
      json.open("{", key: key)
      json.member("total", Int64(clamping: count(traffic)))
      json.member("per_second", rate: pulse.traffic.perSecond(count))
      json.close("}")
    }
  }

  private static let rates: [(key: String, count: @Sendable (Traffic) -> UInt64)] = [
    ("requests", { $0.requests }), ("redirects", { $0.redirects }),
    ("tls_handshakes", { $0.handshakes }),
  ]
}

extension JSONText {
  /// Writes an array of objects; `write` adds the members of each.
  fileprivate mutating func list<Item>(
    _ key: String, _ items: [Item], _ write: (inout JSONText, Item) -> Void
  ) {
    open("[", key: key)
    for item in items {
      open("{")
      write(&self, item)
      close("}")
    }
    close("]")
  }
}
