import Configuration

/// The notes that the setup command prints at the end: the resulting state, and what the operator
/// still has to do.
struct SetupNotes {
  private let paragraphs: [[String]]
  private let target: String?
  private let cluster: [String]
  private let warnings: [String]

  init(_ request: SetupRequest, _ settings: ServiceSettings, _ facts: HostFacts) {
    let configuration = request.configuration
    let balancer = request.balancer
    let balancerProblems = [
      balancer.proxyProblem(with: configuration.proxyProtocol.mode),
      balancer.checkProblem(with: configuration.settings, isNewHost: request.stored == nil),
      balancer.addressProblem(in: configuration),
    ]
    let instructions = balancer.instructions(for: configuration)
    paragraphs = [
      Self.files(
        settings, UpdateRemedy(stored: settings.installed, layout: facts.layout), request.arguments),
      ["At the load balancer:"] + instructions.map { "  " + $0 },
      Self.pause(facts.pause, adminPort: configuration.port(of: .admin) ?? 0),
    ]
    target = facts.finding.target
    cluster = Self.cluster(
      facts.finding, clusterID: facts.clusterID, probes: configuration.probesNodes)
    let problems = facts.pause.warnings + balancerProblems.compactMap(\.self)
    warnings = problems.map { "warning: \($0)" }
  }

  /// - Parameter namesTarget: Whether to say where clients are redirected. Pass false if the
  ///   service does not work: the setup command found the target as root, and the service may be
  ///   unable to reach it.
  func text(namesTarget: Bool) -> String {
    var state = cluster
    if namesTarget, let target { state.insert("Clients are redirected to \(target).", at: 0) }
    let all = paragraphs + [state, warnings]
    return all.filter { !$0.isEmpty }.map { "\n" + $0.joined(separator: "\n") + "\n" }.joined()
  }

  private static func files(
    _ settings: ServiceSettings, _ update: UpdateRemedy, _ arguments: SetupArguments
  ) -> [String] {
    var lines = settings.placement.notes.map { $0.text(with: update) }
    let names = settings.installed.names.filter(\.isClientVariable).map(\.description)
    if !names.isEmpty, !arguments.isUpdate {
      lines.append(
        "The service has these variables from your environment: \(names.joined(separator: ", "))")
    }
    return lines
  }

  private static func pause(_ pause: PauseSetup, adminPort port: UInt16) -> [String] {
    guard !pause.redirectors.isEmpty else {
      return ["Without --pause, a planned stop of Vault fails the calls that are just reaching it."]
    }
    var lines = [
      "Port \(port) has no authentication. Allow only this host, the Vault nodes and Prometheus,",
      "in your security group or firewall: see \"Protect the admin port\" in operations.md.",
    ]
    if !pause.pausesHere {
      lines += [
        "No Vault on this host will pause: neither vault.service nor openbao.service is enabled or "
          + "active.",
        "On each Vault node that has no redirector, or whose unit has another name:",
        "  Add the drop-in \(PauseDropIn.fileName)",
        "  (see \"Stop, restart or upgrade Vault\" in operations.md), with",
        "  REDIRECTORS=\(pause.redirectors.joined(separator: " "))",
      ]
    }
    return lines
  }

  private static func cluster(
    _ finding: ClusterFinding, clusterID: String?, probes: Bool
  ) -> [String] {
    var lines: [String] = []
    if finding.target == nil {
      lines.append("No active node was found: \(finding.reason ?? "no response").")
    }
    if let clusterID {
      lines.append("Only the cluster \(clusterID) gets clients.")
      lines.append(
        "If you replace it, run `\(UpdateRemedy.command) --cluster-id NEW_ID` on each host.")
    } else if finding.clusters.count > 1 {
      lines.append(
        "The nodes belong to several clusters: \(finding.clusters.joined(separator: ", ")).")
      lines.append("Run this again with --cluster-id, to pin the right one.")
    } else if probes, !finding.hasNothingToPin {
      let isSealed = finding.nodes.contains { $0.state == .sealed || $0.state == .uninitialized }
      let condition = isSealed ? "Vault is unsealed" : "the diagnosis finds the active node"
      lines.append("Run this again once \(condition), to pin its cluster.")
    }
    return lines
  }
}
