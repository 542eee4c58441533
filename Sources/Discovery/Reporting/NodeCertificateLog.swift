import Redirect
import Sys
import Telemetry

/// Warns before a node's certificate expires: once for each certificate and stage (warning, then
/// critical), however many nodes share the certificate, and however often they leave and return.
struct NodeCertificateLog {
  private let log: DiscoveryLog
  /// The last stage (warning or critical) of each certificate that is close to expiry. An entry is
  /// dropped once the certificate has expired and no node has it.
  private var stages: [NodeCertificate: NodeCertificate.Stage] = [:]

  init(_ log: DiscoveryLog) {
    self.log = log
  }

  /// Warns of each certificate that has reached a more urgent stage of expiry. If the clock is set
  /// back, the stage goes back too, so the warning is repeated when it is really due.
  ///
  /// - Parameter now: Unix time.
  mutating func review(_ nodes: [NodeReport], at now: Int64) {
    for node in nodes {
      for certificate in node.certificates {
        let stage = certificate.stage(at: now)
        if stage > stages[certificate, default: .farOff] { warn(of: certificate, stage, at: node) }
        stages[certificate] = stage == .farOff ? nil : stage
      }
    }
    for certificate in stages.keys where certificate.notAfter < now {
      let isInUse = nodes.contains { $0.certificates.contains(certificate) }
      if !isInUse { stages[certificate] = nil }
    }
  }

  private func warn(
    of certificate: NodeCertificate, _ stage: NodeCertificate.Stage, at node: NodeReport
  ) {
    let end = stage == .critical ? "is about to expire" : "expires soon"
    log.warning(
      .nodeCertificateExpiring,
      "a certificate of a vault node \(end); the status names all nodes that need it",
      metadata: [
        "node": "\(node.name)", "role": "\(certificate.role.rawValue)",
        "subject": "\(certificate.subject)", "serial": "\(certificate.serial)",
        "expires": "\(WallClock.text(certificate.notAfter))",
      ])
  }
}
