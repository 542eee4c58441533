/// What set-up prints last: the state that it leaves, and what the operator still has to do.
struct SetupNotes {
  private var paragraphs: [[String]] = []

  /// - Parameter pausesHere: this host has a unit of Vault, which gets the drop-in.
  init(
    _ request: SetupRequest, _ settings: ServiceSettings, _ finding: ClusterFinding,
    clusterID: String?, pausesHere: Bool
  ) {
    let instructions = request.arguments.balancer.instructions(for: request.configuration)
    paragraphs = [
      Self.files(settings),
      ["At the load balancer:"] + instructions.map { "  " + $0 },
      Self.pause(request, pausesHere: pausesHere),
      Self.cluster(finding, clusterID: clusterID, probes: request.configuration.probesNodes),
    ]
  }

  var text: String {
    paragraphs.filter { !$0.isEmpty }.map { "\n" + $0.joined(separator: "\n") + "\n" }.joined()
  }

  private static func files(_ settings: ServiceSettings) -> [String] {
    var lines: [String] = []
    if settings.placement.pair != nil {
      lines.append(
        "The service has a copy of the certificate: renew it with "
          + "vault-redirector-install-certificate.")
    }
    let copies = settings.placement.copies.map(\.path)
    if !copies.isEmpty {
      lines.append(
        "It reads these copies, and not the originals: \(copies.joined(separator: ", "))")
    }
    let names = settings.inherited.map(\.name)
    if !names.isEmpty {
      lines.append("It has these variables from your environment: \(names.joined(separator: ", "))")
    }
    return lines
  }

  private static func pause(_ request: SetupRequest, pausesHere: Bool) -> [String] {
    guard !request.arguments.redirectors.isEmpty else {
      return ["Without --pause, a planned stop of Vault fails the calls that are just reaching it."]
    }
    let port = request.configuration.port(of: .admin) ?? 0
    var lines = [
      "In the firewall:",
      "  Allow TCP port \(port) from the Vault nodes and Prometheus, and deny it to all others.",
      "  It has no authentication.",
    ]
    if !pausesHere {
      lines += [
        "On each Vault node that has no redirector:",
        "  Add the drop-in \(PauseDropIn.fileName) (see \"Upgrade Vault\" in operations.md), with",
        "  REDIRECTORS=\(request.redirectorAddresses.joined(separator: " "))",
      ]
    }
    return lines
  }

  private static func cluster(
    _ finding: ClusterFinding, clusterID: String?, probes: Bool
  ) -> [String] {
    var lines: [String] = []
    if let target = finding.target {
      lines.append("Clients are redirected to \(target).")
    } else {
      lines.append("Vault is not up yet: \(finding.reason ?? "no response").")
    }
    if let clusterID {
      lines.append("Only the cluster \(clusterID) gets clients.")
      lines.append("If you replace it, run this again on each host, with --cluster-id NEW_ID.")
    } else if finding.clusters.count > 1 {
      lines.append(
        "The nodes belong to several clusters: \(finding.clusters.joined(separator: ", ")).")
      lines.append("Run this again with --cluster-id, to pin the right one.")
    } else if probes {
      lines.append("Run this again once Vault is unsealed, to pin its cluster.")
    }
    return lines
  }
}
