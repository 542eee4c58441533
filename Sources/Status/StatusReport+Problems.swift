import Redirect
import Sys
import TLS
import Telemetry

extension StatusReport {
  /// How urgent something is; the raw value is the one in JSON.
  enum Severity: String, Comparable {
    case fine, warning, alarm

    static func < (left: Severity, right: Severity) -> Bool {
      left != right && (left == .fine || right == .alarm)
    }
  }

  /// Something that an operator should know.
  struct Problem: Equatable {
    let severity: Severity
    /// A sentence without a full stop.
    let text: String
  }

  /// That of the worst problem.
  var severity: Severity { problems.map(\.severity).max() ?? .fine }

  /// Everything that is not as it should be, the worst first.
  var problems: [Problem] {
    let found = [
      processProblems, discoveryProblems, nodeProblems, clientProblems, unsafeRedirectProblems,
      expiryProblems,
    ].flatMap { $0 }
    return found.filter { $0.severity == .alarm } + found.filter { $0.severity == .warning }
  }

  private var processProblems: [Problem] {
    var found: [Problem] = []
    if !isAlive {
      found.append(Problem(severity: .alarm, text: "A thread hangs: the log says which one"))
    }
    if pulse.hasFailedReload {
      let text = "A replaced TLS file cannot be used: its old content is in force, the log says why"
      found.append(Problem(severity: .warning, text: text))
    }
    if pulse.traffic.perSecond({ $0.loops }) > 0 {
      let text = "Clients come back with the active node's name: check that it does not lead here"
      found.append(Problem(severity: .warning, text: text))
    }
    let shed = pulse.traffic.perSecond { $0.shed }
    if shed > max(1, pulse.traffic.perSecond { $0.handshakes } / 20) {
      let text = "More clients connect than can be served: TLS handshakes are shed"
      found.append(Problem(severity: .warning, text: text))
    }
    if pulse.traffic.perSecond({ $0.lostLines }) > 0 {
      let text = "Lines of the log are lost: see whether what reads it works, and has room"
      found.append(Problem(severity: .warning, text: text))
    }
    if readiness.isLeaving {
      let text = "This redirector drains or stops: load balancers should send clients to others"
      found.append(Problem(severity: .warning, text: text))
    }
    let open = pulse.traffic.latest.connections
    if open * 10 >= setup.connectionsMax * 9 {
      let text = "Almost all connections are in use: \(open) of \(setup.connectionsMax)"
      found.append(Problem(severity: .warning, text: text))
    }
    return found
  }

  private var discoveryProblems: [Problem] {
    let status = snapshot.status
    let cause = status.lastError.map { ": \($0)" } ?? ""
    let asked = status.source == .consul ? "Consul" : "the Vault nodes"
    if readiness.isStale, let last = status.lastKnown {
      // Others may answer meanwhile.
      let age = (now.monotonic - last.monotonic).words
      let text = "For \(age), nothing has confirmed which node is active\(cause)"
      return [Problem(severity: .alarm, text: text)]
    }
    switch status.state {
    case .starting:
      return [Problem(severity: .warning, text: "There is no answer of \(asked) yet\(cause)")]
    case .silent, .expired:
      let age = answerAge.map { "The last good answer of \(asked) is \($0.words) old" }
      return [
        Problem(
          severity: snapshot.node == nil ? .alarm : .warning,
          text: (age ?? "There is no good answer of \(asked)") + cause)
      ]
    case .current where snapshot.node == nil:
      return [
        Problem(
          severity: readiness.isInGrace ? .warning : .alarm,
          text: "Clients wait, or get 503, until a node is active\(cause)")
      ]
    case .current:
      return status.lastError.map { [Problem(severity: .warning, text: $0)] } ?? []
    }
  }

  private var nodeProblems: [Problem] {
    let nodes = snapshot.status.nodes
    let active = Set(nodes.filter { $0.state == "active" && $0.reason == nil }.map(\.address))
    let several = Problem(
      severity: .warning, text: "\(active.count) nodes are active, and clients are sent to one")
    return (active.count > 1 ? [several] : []) + unwellProblems(nodes.filter { !$0.isWell })
  }

  private func unwellProblems(_ unwell: [NodeReport]) -> [Problem] {
    guard let first = unwell.first else { return [] }
    let text =
      unwell.count == 1
      ? "\(label(first.name)) \(first.ailment)" : "\(unwell.count) nodes could not take over"
    return [Problem(severity: .warning, text: text)]
  }

  /// What keeps clients from connecting, for another reason than an expiry.
  private var clientProblems: [Problem] {
    pulse.flaws.compactMap { flaw in
      let (name, reason): (String, String)
      switch flaw {
      case .clientsRefused(_, let authority, let serial, let text):
        (name, reason) = ("\(authority.clipped(to: 256)) (serial \(serial.clipped(to: 96)))", text)
      case .revocationListUnverified(_, let issuer):
        (name, reason) = (issuer.clipped(to: 256), "no client CA has signed its revocation list")
      case .noSubjectAlternativeName, .notForServers, .noCipherForKeys, .noUsualGroup,
        .noUsualClient:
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
      let what = if case .certificate = one { "certificate" } else { "revocation list" }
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
  /// Whether the node serves, or could take over. A state that is not known yet counts as well.
  var isWell: Bool {
    ["active", "standby", "performance-standby", "dr-secondary", "unknown"].contains(state)
  }

  /// What is wrong with a node that is not well, as it follows the node's name.
  fileprivate var ailment: String {
    switch state {
    case "refusing": "refuses connections"
    case "unreachable": "does not answer"
    case "untrusted": "shows no certificate that is trusted"
    case "unexpected": "does not answer as Vault does"
    case "critical": "has a critical check in Consul"
    default: "is \(state)"
    }
  }
}

extension Duration {
  /// For people: `0.4 s`, `12 s`, `5 min`, `3 h 20 min`, `2 days`.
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
