import Redirect
import Serving
import Sys
import TLS
import Telemetry

extension StatusReport {
  /// The raw value is the one in JSON; the page shows `alarm` as "Critical".
  enum Severity: String, Comparable {
    case fine, warning, alarm

    static func < (left: Severity, right: Severity) -> Bool {
      left != right && (left == .fine || right == .alarm)
    }
  }

  struct Problem: Equatable {
    let severity: Severity
    /// A sentence without a full stop.
    let text: String
  }

  /// The severity of the worst problem.
  var severity: Severity { problems.map(\.severity).max() ?? .fine }

  /// All current problems, the worst first.
  var problems: [Problem] {
    let found = [
      processProblems, discoveryProblems, nodeProblems, clientProblems, unsafeRedirectProblems,
      expiryProblems,
    ].flatMap { $0 }
    return found.filter { $0.severity == .alarm } + found.filter { $0.severity == .warning }
  }

  private var processProblems: [Problem] {
    var found = pulse.listenerProblems.map {
      Problem(severity: $0.listener == "admin" ? .warning : .alarm, text: $0.text)
    }
    if !isAlive {
      found.append(Problem(severity: .alarm, text: "A thread is stuck; see the log"))
    }
    if pulse.hasFailedReload {
      let text = "TLS reload failed: the previous content is still in use; see the log"
      found.append(Problem(severity: .warning, text: text))
    }
    if pulse.traffic.perSecond({ $0.loops }) > 0 {
      let text =
        "Requests for the active node's own Host got 508: its name may lead here, or a client "
        + "repeats a request on the same connection"
      found.append(Problem(severity: .warning, text: text))
    }
    let shed = pulse.traffic.perSecond { $0.shed }
    if shed > max(1, pulse.traffic.perSecond { $0.handshakes } / 20) {
      let text = "Overloaded: TLS handshakes are being shed"
      found.append(Problem(severity: .warning, text: text))
    }
    if pulse.traffic.perSecond({ $0.droppedLogLines }) > 0 {
      let text = "Log lines are being dropped: check the log reader and its disk space"
      found.append(Problem(severity: .warning, text: text))
    }
    if readiness.isDraining {
      let text = "Draining or shutting down: health checks fail"
      found.append(Problem(severity: .warning, text: text))
    }
    if let error = snapshot.status.routeError {
      let text = "The passthrough port has no address for the active node: \(error)"
      found.append(Problem(severity: .alarm, text: text))
    } else if pulse.traffic.perSecond({ $0.passthrough?.unserved ?? 0 }) > 0 {
      let text = "Passthrough connections were closed without reaching a node; see the log"
      found.append(Problem(severity: .warning, text: text))
    }
    let open =
      pulse.traffic.latest.connections + (pulse.traffic.latest.passthrough?.connections ?? 0)
    if open * 10 >= setup.connectionsMax * 9 {
      let text = "Near the connection limit: \(open) of \(setup.connectionsMax)"
      found.append(Problem(severity: .warning, text: text))
    } else if let relay = pulse.traffic.latest.passthrough,
      relay.connections * 10 >= relay.limit * 9
    {
      let text =
        "Near the passthrough port's connection limit: \(relay.connections) of \(relay.limit)"
      found.append(Problem(severity: .warning, text: text))
    }
    return found
  }

  private var discoveryProblems: [Problem] {
    let status = snapshot.status
    let cause = status.lastError.map { ": \($0)" } ?? ""
    let asked = status.source == .consul ? "Consul" : "the Vault nodes"
    if readiness.isStale, let last = status.lastKnown {
      // Standbys may still respond, so this is not the age of the last response.
      let age = (now.monotonic - last.monotonic).words
      let text = "The active node has not been confirmed for \(age)\(cause)"
      return [Problem(severity: .alarm, text: text)]
    }
    switch status.state {
    case .starting:
      return [Problem(severity: .warning, text: "No response from \(asked) yet\(cause)")]
    case .silent, .expired:
      let age = answerAge.map { "No valid response from \(asked) for \($0.words)" }
      return [
        Problem(
          severity: snapshot.node == nil ? .alarm : .warning,
          text: (age ?? "No valid response from \(asked)") + cause)
      ]
    case .current where snapshot.node == nil:
      return [
        Problem(
          severity: readiness.isInGrace ? .warning : .alarm,
          text: "No active node: requests are held, then get 503\(cause)")
      ]
    case .current:
      return status.lastError.map { [Problem(severity: .warning, text: $0)] } ?? []
    }
  }

  private var nodeProblems: [Problem] {
    let warnings = snapshot.status.warnings.map {
      $0.text.prefix(1).uppercased() + $0.text.dropFirst().prefix(1000) + "; " + $0.remedy
    }
    let groups = Dictionary(grouping: snapshot.status.nodes.filter { !$0.isWell }, by: \.state)
    let unhealthy = groups.sorted { $0.key.rawValue < $1.key.rawValue }.map { state, nodes in
      nodes.count == 1
        ? "\(label(nodes[0].name)) \(nodes[0].ailment)"
        : "\(nodes.count) nodes are \(state == .refusing ? "refusing connections" : state.rawValue)"
    }
    return (warnings + unhealthy).map { Problem(severity: .warning, text: $0) }
  }

  /// TLS misconfigurations that lock clients out, other than expiry.
  private var clientProblems: [Problem] {
    pulse.flaws.compactMap { flaw in
      let (name, reason): (String, String)
      switch flaw {
      case .clientsRejected(_, let authority, let serial, let text):
        (name, reason) = ("\(authority.clipped(to: 256)) (serial \(serial.clipped(to: 96)))", text)
      case .revocationListUnverified(_, let issuer):
        (name, reason) = (issuer.clipped(to: 256), "its CRL is not signed by a client CA")
      case .noSubjectAlternativeName, .notForServers, .noCipherForKeys, .noCommonGroup,
        .noCompatibleClient:
        return Problem(severity: .warning, text: "\(flaw)".clipped(to: 400))
      default: return nil
      }
      return Problem(severity: .alarm, text: "All clients of the CA \(name) are refused: \(reason)")
    }
  }

  /// A refusal stays on the page for long enough that its user can come and look.
  private var unsafeRedirectProblems: [Problem] {
    unsafeRedirects.compactMap { tally in
      guard let (client, time) = tally.last, now.monotonic - time.monotonic < .seconds(900)
      else { return nil }
      let request =
        switch tally.reason {
        case .agentBody: "A write through Vault Agent or Vault Proxy"
        case .snapshotSave: "A snapshot save"
        case .snapshotRestore: "A snapshot restore"
        }
      let age = (now.monotonic - time.monotonic).words
      return Problem(
        severity: .warning,
        text: "\(request) from \(client) was refused \(age) ago (\(tally.count) in total): "
          + "this client mishandles redirects, and needs a Vault node's address")
    }
  }

  private var expiryProblems: [Problem] {
    allExpiring.shown.compactMap { one in
      let severity = one.severity(at: now)
      if severity == .fine { return nil }
      let what = if case .certificate = one { "certificate" } else { "CRL" }
      let left = Duration.seconds(one.end - now.epochSeconds)
      let end =
        one.isEarly(at: now)
        ? "is not valid before \(WallClock.text(one.start))"
        : left < .zero ? "has expired" : "expires in \(left.words)"
      return Problem(severity: severity, text: "The \(what) of \(one.name) \(end)")
    }
  }
}

extension NodeReport {
  /// Whether the node serves, or could take over. A node that was not yet probed counts as healthy.
  var isWell: Bool {
    [.active, .standby, .performanceStandby, .disasterRecoverySecondary, .unknown].contains(state)
  }

  /// What is wrong with an unhealthy node, worded to follow its name.
  fileprivate var ailment: String {
    switch state {
    case .refusing: "refuses connections"
    case .unreachable: "is unreachable"
    case .untrusted: "fails TLS verification"
    case .unauthorized: "rejects this redirector's client certificate, or requires one"
    case .unexpected: "returns an unexpected response"
    case .critical: "has a critical check in Consul"
    default: "is \(state.rawValue)"
    }
  }
}

extension Duration {
  /// Human-readable: `0.4 s`, `12 s`, `5 min`, `3 h 20 min`, `2 days`.
  var words: String {
    let seconds = max(0, components.seconds)
    switch seconds {
    case ..<10:
      let tenths = max(0, wholeNanoseconds / 100_000_000)
      return tenths % 10 == 0 ? "\(seconds) s" : "\(seconds).\(tenths % 10) s"
    case ..<60: return "\(seconds) s"
    case ..<3600: return "\(seconds / 60) min"
    case ..<86_400:
      let minutes = seconds / 60 % 60
      return "\(seconds / 3600) h" + (minutes == 0 ? "" : " \(minutes) min")
    case ..<172_800: return "1 day"
    default: return "\(seconds / 86_400) days"
    }
  }
}
