import Redirect
import Sys
import TLS

extension ChainExpiry {
  var nodeCertificates: [NodeCertificate] {
    var certificates = [NodeCertificate(.leaf, leaf)]
    if let authority { certificates.append(NodeCertificate(.authority, authority)) }
    return certificates
  }
}

extension NodeCertificate {
  /// Clips the names and the serial number. They can have any length, but the status response and a
  /// log line have a size limit.
  fileprivate init(_ role: Role, _ facts: CertificateFacts) {
    self.init(
      role: role, subject: facts.subject.clipped(to: 256),
      commonName: (facts.commonName ?? "").clipped(to: 96), serial: facts.serial.clipped(to: 96),
      notBefore: facts.notBefore, notAfter: facts.notAfter)
  }
}
