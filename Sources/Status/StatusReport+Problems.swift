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
    /// The problem as a sentence, without a full stop.
    let text: String

    static func warning(_ text: String) -> Problem { Problem(severity: .warning, text: text) }
    static func alarm(_ text: String) -> Problem { Problem(severity: .alarm, text: text) }
  }

  var severity: Severity { problems.map(\.severity).max() ?? .fine }

  /// All current problems, the worst first.
  var problems: [Problem] {
    let found = [
      processProblems, discoveryProblems, nodeProblems, clientProblems, unsafeRedirectProblems,
      certificateProblems, expiryProblems, nodeCertificateProblems,
    ].flatMap { $0 }
    return found.filter { $0.severity == .alarm } + found.filter { $0.severity == .warning }
  }

  private var processProblems: [Problem] {
    var found = process.listenerProblems.map {
      Problem(severity: $0.isCritical ? .alarm : .warning, text: $0.text)
    }
    if !isAlive {
      found.append(.alarm("A thread is stuck; see the log"))
    }
    if process.hasFailedReload {
      found.append(.warning("TLS reload failed: the previous content is still in use; see the log"))
    }
    found += (process.fileProblems + process.rejectedSources).map(Problem.warning)
    if process.traffic.perSecond({ $0.loops }) > 0 {
      found.append(
        .warning(
          "Requests for the active node's own Host got 508: its name may lead here, or a client "
            + "repeats a request on the same connection"))
    }
    let shed = process.traffic.perSecond { $0.shed }
    if shed > max(1, process.traffic.perSecond { $0.handshakes } / 20) {
      found.append(.warning("Overloaded: TLS handshakes are being shed"))
    }
    if process.traffic.perSecond({ $0.droppedLogLines }) > 0 {
      found.append(.warning("Log lines are being dropped: check the log reader and its disk space"))
    }
    if readiness.isDraining {
      found.append(.warning("Draining or shutting down: health checks fail"))
    }
    if let error = snapshot.status.routeError {
      found.append(.alarm("The passthrough port has no address for the active node: \(error)"))
    } else if process.traffic.perSecond({ $0.passthrough?.unserved ?? 0 }) > 0 {
      found.append(
        .warning("Passthrough connections were closed without reaching a node; see the log"))
    }
    let open =
      process.traffic.latest.connections + (process.traffic.latest.passthrough?.connections ?? 0)
    if open * 10 >= setup.connectionsMax * 9 {
      found.append(.warning("Near the connection limit: \(open) of \(setup.connectionsMax)"))
    } else if let relay = process.traffic.latest.passthrough,
      relay.connections * 10 >= relay.limit * 9
    {
      found.append(
        .warning(
          "Near the passthrough port's connection limit: \(relay.connections) of \(relay.limit)"))
    }
    return found
  }

  private var discoveryProblems: [Problem] {
    let status = snapshot.status
    let cause = status.lastError.map { ": \($0)" } ?? ""
    let source = status.source == .consul ? "Consul" : "the Vault nodes"
    let fallback = snapshot.fallback.map {
      "requests are held, then go to the last one, \(label($0.name)), which may be active beyond a "
        + "partition"
    }
    let causeAndFallback = cause + (fallback.map { ". No active node: \($0)" } ?? "")
    if readiness.isStale, let last = status.lastKnown {
      // Show how long ago the active node was last confirmed. The age of the last response would
      // mislead, because standbys may still respond.
      let age = (now.monotonic - last.monotonic).humanReadable
      return [.alarm("The active node has not been confirmed for \(age)\(causeAndFallback)")]
    }
    switch status.state {
    case .starting:
      return [.warning("No response from \(source) yet\(cause)")]
    case .silent, .expired:
      let age = responseAge.map { "No valid response from \(source) for \($0.humanReadable)" }
      return [
        Problem(
          severity: snapshot.node == nil ? .alarm : .warning,
          text: (age ?? "No valid response from \(source)") + causeAndFallback)
      ]
    case .current where snapshot.node == nil:
      return [
        Problem(
          severity: readiness.isInGrace ? .warning : .alarm,
          text: "No active node: \(fallback ?? "requests are held, then get 503")\(cause)")
      ]
    case .current:
      return status.lastError.map { [.warning($0)] } ?? []
    }
  }

  private var nodeProblems: [Problem] {
    let warnings = snapshot.status.warnings.map {
      $0.text.prefix(1).uppercased() + $0.text.dropFirst().prefix(1000) + "; " + $0.remedy
    }
    let groups = Dictionary(grouping: snapshot.status.nodes.filter { !$0.isHealthy }, by: \.state)
    let unhealthy = groups.sorted { $0.key.rawValue < $1.key.rawValue }.map { state, nodes in
      if nodes.count == 1 { return "\(label(nodes[0].name)) \(nodes[0].problem)" }
      let condition = state == .refusing ? "refusing connections" : state.rawValue
      let names = nodes.map { label($0.name) }.joined(separator: ", ")
      return "\(nodes.count) nodes are \(condition): \(names.clipped(to: 400))"
    }
    return (warnings + unhealthy).map { .warning($0) }
  }

  private var certificateProblems: [Problem] {
    process.certificateRejections.compactMap { rejection in
      // `expiryProblems` already reports these two causes.
      if [.leafValidity, .intermediateValidity].contains(rejection.cause) { return nil }
      let text = "\(rejection.warning)".clipped(to: 400) + "; \(rejection.remedy)"
      // A chain that the system's CAs no longer verify is only a warning, because this host may
      // just lack a new public root that the clients have. `PairDecision` may accept such a chain
      // for the same reason.
      return rejection.cause == .lostSystemTrust ? .warning(text) : .alarm(text)
    }
  }

  /// TLS misconfigurations that lock clients out, other than expiry.
  private var clientProblems: [Problem] {
    process.tlsWarnings.compactMap { warning in
      let (name, reason): (String, String)
      switch warning {
      case .clientsRejected(_, let authority, let serial, let text):
        name = "\(authority.clipped(to: 256)) (serial \(serial.clipped(to: 96)))"
        reason = text
      case .revocationListUnverified(_, let issuer):
        name = issuer.clipped(to: 256)
        reason = "its CRL is not signed by a client CA"
      case .lostNames, .rejectedBySome, .notStrictlyValid, .noCipherForKeys, .noCommonGroup,
        .noCompatibleClient, .looksSelfSigned:
        return .warning("\(warning)".clipped(to: 400))
      default: return nil
      }
      return .alarm("All clients of the CA \(name) are refused: \(reason)")
    }
  }

  /// A refused request stays on the page for 15 minutes, so that the affected user can find it.
  private var unsafeRedirectProblems: [Problem] {
    unsafeRedirects.compactMap { tally in
      guard let (client, time) = tally.last, now.monotonic - time.monotonic < .seconds(900)
      else { return nil }
      let request =
        switch tally.reason {
        case .agentBody: "A write through Vault Agent or Vault Proxy"
        case .streamedBody: "A streamed write of requests, aiohttp or vault-client-go"
        case .snapshotSave: "A snapshot save"
        case .snapshotRestore: "A snapshot restore"
        }
      let age = (now.monotonic - time.monotonic).humanReadable
      return .warning(
        "\(request) from \(client) was refused \(age) ago (\(tally.count) in total): "
          + "this client mishandles redirects, and needs a Vault node's address")
    }
  }

  private var expiryProblems: [Problem] {
    allExpiring.items.compactMap { one in
      let severity = one.severity(at: now)
      if severity == .fine { return nil }
      let left = Duration.seconds(one.end - now.epochSeconds)
      let end =
        if one.isNotYetValid(at: now) {
          "is not valid before \(WallClock.text(one.start))"
        } else if left < .zero {
          "has expired"
        } else {
          "expires in \(left.humanReadable)"
        }
      let text =
        switch one {
        case .certificate: "The certificate of \(one.name) \(end)"
        case .serverAuthority(let option, let path, _):
          "The longest-lived CA in \(option)" + (path.map { " (\($0.clipped(to: 256)))" } ?? "")
            + ", \(one.name), \(end): add its successor"
        case .revocationList: "The CRL of \(one.name) \(end)"
        }
      return Problem(severity: severity, text: text)
    }
  }

  /// One problem for each certificate that is near its expiry, however many nodes share it.
  private var nodeCertificateProblems: [Problem] {
    var nodeNames: [NodeCertificate: [String]] = [:]
    for node in snapshot.status.nodes {
      for certificate in node.certificates {
        nodeNames[certificate, default: []].append(label(node.name))
      }
    }
    let sorted = nodeNames.sorted {
      ($0.key.notAfter, $0.key.subject, $0.key.serial) < (
        $1.key.notAfter, $1.key.subject, $1.key.serial
      )
    }
    return sorted.compactMap { certificate, names in
      let stage = certificate.stage(at: now.epochSeconds)
      if stage == .farOff { return nil }
      let kind = certificate.role == .leaf ? "node certificate" : "CA certificate"
      let left = Duration.seconds(certificate.notAfter - now.epochSeconds)
      let end = left < .zero ? "expired" : "expires in \(left.humanReadable),"
      return Problem(
        severity: stage == .critical ? .alarm : .warning,
        text:
          "The \(kind) \(certificate.subject) \(end) at \(WallClock.text(certificate.notAfter)): "
          + "renew it, or this redirector will reject "
          + names.joined(separator: ", ").clipped(to: 400))
    }
  }
}

extension NodeReport {
  /// Whether the node serves, or could take over. A node that was not yet probed counts as healthy.
  var isHealthy: Bool {
    [.active, .standby, .performanceStandby, .disasterRecoverySecondary, .unknown].contains(state)
  }

  /// What is wrong with an unhealthy node, worded to follow its name.
  fileprivate var problem: String {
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
  /// `0.4 s`, `12 s`, `5 min`, `3 h 20 min`, `2 days`.
  var humanReadable: String {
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
