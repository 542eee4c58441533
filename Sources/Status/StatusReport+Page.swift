import Redirect
import Sys
import TLS
import Telemetry

extension StatusReport {
  /// The report as an HTML page, which refreshes itself every few seconds. Long lists are
  /// truncated to fit `bytesMax`. Serve it with `pageFields`.
  package func page(bytesMax: Int) -> [UInt8] { fitting(bytesMax) { Array($0.page.text.utf8) } }

  private var page: HTML {
    """
    <!doctype html>
    <html lang="en">
    <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width">
    <meta name="color-scheme" content="light dark">
    <meta http-equiv="refresh" content="5">
    <title>\(severity.sign) \(snapshot.node.map { label($0.name) } ?? "no active node") \
    – vault-redirector on \(setup.host)</title>
    <style>\(HTML(stringLiteral: Self.style))</style>
    </head>
    <body>
    <main>
    \(summary)
    \(nodeList)
    \(clientList)
    \(changeList)
    \(expiringList)
    </main>
    <footer>
    <p>vault-redirector \(setup.version) on <bdi>\(setup.host)</bdi>, up for \(uptime.humanReadable). Times are in UTC.</p>
    <p>Refreshes every 5 seconds. Endpoints: <a href="/status">/status</a>,
    <a href="/metrics">/metrics</a>, <a href="/livez">/livez</a>, <a href="/readyz">/readyz</a></p>
    </footer>
    </body>
    </html>

    """
  }

  // MARK: Summary

  private var summary: HTML {
    """
    <header class="\(severity.rawValue)">
    <p class="verdict"><span class="sign" aria-hidden="true">\(severity.sign)</span>
    \(severity == .fine ? "Healthy" : severity.name)</p>
    \(activeNode)
    \(problemList)
    </header>
    """
  }

  private var activeNode: HTML {
    let since: HTML =
      snapshot.since.map {
        "for \((now.monotonic - $0.monotonic).humanReadable), since \(clock($0))"
      } ?? "since startup"
    guard let node = snapshot.node else {
      return "<h1>No active node\(readiness.knowsNone ? "" : " is known")</h1>\n<p>\(since)</p>"
    }
    let caveat: HTML =
      snapshot.status.isVerified
      ? ""
      : "<br>\n<small>This address is not verified: see --verify-target and --diagnose.</small>"
    // Show no start time for the first active node, which may have been active long before this
    // process started.
    let isFirst = snapshot.previous == nil && snapshot.changes.count <= 1
    let tenure: HTML =
      isFirst
      ? "is the active node, and was when this redirector started"
      : "has been the active node \(since)"
    return """
      <h1><bdi>\(label(node.name))</bdi></h1>
      <p>\(tenure).<br>
      Redirecting to <code>\(node.target.origin)</code>\(caveat)</p>
      """
  }

  private var problemList: HTML {
    let problems = excerpt(self.problems)
    if problems.items.isEmpty { return "" }
    let items = problems.items.map { problem -> HTML in
      """
      <li class="\(problem.severity.rawValue)"><strong>\(problem.severity.name)</strong>
      \(problem.text)</li>

      """
    }
    return "<ul class=\"problems\">\n\(items)</ul>\(rest(problems.leftOut))"
  }

  // MARK: Nodes

  private var nodeList: HTML {
    let items = nodes.items.map { node -> HTML in
      let isActive = isActive(node)
      let health = node.isHealthy ? "healthy" : "unhealthy"
      let role = isActive ? "active" : health
      // A healthy standby needs no rejection reason.
      let isActiveButRejected = node.state == .active && node.reason != nil
      let showsReason = !node.isHealthy || isActiveButRejected
      let reason: HTML = showsReason ? "<small>\(node.reason ?? "")</small>" : ""
      let name = label(node.name)
      let isNamed = node.address == name || node.address.hasPrefix(name + ":")
      let address: HTML = isNamed ? "" : "<code>\(node.address)</code>"
      let expiry: HTML =
        node.certificateNotAfter.map { "<small>certificate chain valid until \(date($0))</small>" }
        ?? ""
      return """
        <li class="\(role)"><span class="name"><bdi>\(name)</bdi>\(address)\(reason)\(expiry)</span>
        <span class="role">\(node.state.rawValue)</span></li>

        """
    }
    let source = snapshot.status.source == .consul ? "Consul" : "a node"
    let age: HTML =
      responseAge.map { "Last response from \(source): \($0.humanReadable) ago." }
      ?? "No response yet."
    let scope: HTML =
      snapshot.status.source == .seed
      ? " Only seeds and past leaders are known: there may be more nodes." : ""
    return """
      <section aria-labelledby="nodes">
      <h2 id="nodes">Nodes</h2>
      <ul class="nodes">
      \(items)</ul>\(rest(nodes.leftOut))
      <p class="note">\(age)\(scope)</p>
      </section>
      """
  }

  // MARK: Clients

  private var clientList: HTML {
    let minute = process.traffic
    let traffic = minute.latest
    func rate(_ name: HTML, _ count: (Traffic) -> UInt64) -> HTML {
      """
      <div><dt>\(name)</dt><dd><b>\(decimal(minute.perSecond(count)))</b> per second
      <small>\(grouped(count(traffic))) in total</small></dd></div>

      """
    }
    let passthrough: HTML =
      traffic.passthrough.map { relay in
        """
        <div><dt>Passthrough</dt><dd><b>\(grouped(relay.connections))</b> open
        <small>\(grouped(relay.held)) held, \(grouped(relay.accepted)) in total</small></dd></div>

        """
      } ?? ""
    return """
      <section aria-labelledby="clients">
      <h2 id="clients">Clients</h2>
      <dl>
      <div><dt>Connections</dt><dd><b>\(grouped(traffic.connections))</b> open
      <small>limit \(grouped(setup.connectionsMax))</small></dd></div>
      <div><dt>Held requests</dt><dd><b>\(grouped(traffic.heldRequests))</b> waiting
      <small>limit \(grouped(setup.heldMax))</small></dd></div>
      \(rate("Redirects") { $0.redirects })\(rate("TLS handshakes") { $0.handshakes })\(passthrough)</dl>
      <p class="note">Rates are averaged over the last minute.</p>
      </section>
      """
  }

  // MARK: Changes

  private var changeList: HTML {
    let changes = snapshot.changes
    let ends = changes.dropFirst().map(\.time) + [now]
    let items = zip(changes, ends).reversed().map { change, end -> HTML in
      let isFirst = change == changes.first && changes.count < ActiveNodeSnapshot.changesMax
      let duration = (end.monotonic - change.time.monotonic).humanReadable
      let time = isFirst ? "at least \(duration)" : duration
      let what: HTML =
        change.node.map { "<bdi>\(label($0.name))</bdi>" } ?? "no active node"
      return """
        <li class="\(change.node == nil ? "none" : "some")">\(clock(change.time))
        <span>\(what)</span> <small>for \(time)</small>\(cost(of: change.failover))</li>

        """
    }
    return """
      <section aria-labelledby="changes">
      <h2 id="changes">Active node history</h2>
      <ol>
      \(items)</ol>
      </section>
      """
  }

  private func cost(of failover: FailoverReport?) -> HTML {
    guard let failover else { return "" }
    let clients = failover.clients
    return """

      <small class="cost">after a gap of \(failover.gap.humanReadable): \(grouped(clients.held)) held,
      \(grouped(clients.abandoned)) gave up, \(grouped(clients.refused)) refused,
      longest wait \(clients.longestWait.humanReadable)</small>
      """
  }

  // MARK: Certificates

  private var expiringList: HTML {
    let list = allExpiring
    if list.items.isEmpty { return "" }
    let items = list.items.map { one -> HTML in
      let days = one.daysLeft(at: now)
      let left =
        switch days {
        case _ where one.isNotYetValid(at: now): "not valid yet"
        case ..<0: "expired"
        case 1: "1 day left"
        default: "\(grouped(days)) days left"
        }
      let share = max(0, one.end - now.epochSeconds) * 100 / max(1, one.lifetimeSeconds)
      let severity = one.severity(at: now)
      // The meter is green from `high` on, and red below `low`. Setting each to 0 or 100 makes the
      // colour depend on the severity instead of the meter's value.
      let low = severity == .alarm ? 100 : 0
      let high = severity == .fine ? 0 : 100
      let badge: HTML = severity == .fine ? "" : "<strong>\(severity.name)</strong> "
      return """
        <li class="\(severity.rawValue)"><span class="name"><bdi>\(one.name)</bdi>
        <small>\(one.kind), valid until \(date(one.end))</small></span>
        <span class="role">\(badge)\(left)</span>
        <meter max="100" low="\(low)" high="\(high)" optimum="100" \
        value="\(min(99, share))">\(share) %</meter></li>

        """
    }
    return """
      <section aria-labelledby="certificates">
      <h2 id="certificates">Certificates</h2>
      <ul class="expiring">
      \(items)</ul>\(rest(list.leftOut))
      </section>
      """
  }

  // MARK: Formatting

  private func rest(_ count: Int) -> HTML {
    count == 0 ? "" : "\n<p class=\"note\">… and \(count) more.</p>"
  }

  /// The time of day, with the date unless it is today.
  private func clock(_ moment: Moment) -> HTML {
    let text = WallClock.text(moment.epochSeconds)
    let isToday = text.prefix(10) == WallClock.text(now.epochSeconds).prefix(10)
    let time = text.dropFirst(11)
    let label = isToday ? "\(time.prefix(8))" : "\(text.prefix(10)) \(time.prefix(5))"
    return "<time datetime=\"\(text)\">\(label)</time>"
  }

  private func date(_ seconds: Int64) -> HTML {
    let text = WallClock.text(seconds)
    return "<time datetime=\"\(text)\">\(String(text.prefix(10)))</time>"
  }

  private func decimal(_ value: Double) -> String {
    if value < 0.05 { return "0" }
    return value < 9.95 ? "\((value * 10).rounded() / 10)" : grouped(Int64(value.rounded()))
  }

  /// With a comma between thousands: `12,345`.
  private func grouped(_ number: some BinaryInteger) -> String {
    var text = ""
    for (index, digit) in "\(number)".reversed().enumerated() {
      if index > 0, index % 3 == 0 { text = "," + text }
      text = "\(digit)" + text
    }
    return text
  }
}

extension StatusReport.Severity {
  /// Severities differ in shape as well as colour, for colour-blind readers.
  fileprivate var sign: String {
    switch self {
    case .fine: "✓"
    case .warning: "!"
    case .alarm: "✕"
    }
  }

  fileprivate var name: String {
    switch self {
    case .fine: "OK"
    case .warning: "Warning"
    case .alarm: "Critical"
    }
  }
}

extension Expiring {
  fileprivate var kind: String {
    guard let (role, facts) = certificate else { return "CRL" }
    return switch role {
    case .leaf: "server certificate, \(facts.key)"
    case .chain: "chain certificate"
    case .clientAuthority: "client CA"
    case .outbound: "outbound client certificate"
    case .serverAuthority: "server CA in \(option)"
    }
  }
}
