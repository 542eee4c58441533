import ArgumentParser
import Sys
import TLS

extension Options {
  /// Refuses options that would change nothing, because whoever sets one believes that it is in
  /// force. Most limits and permissions are taken also where nothing needs them now, such as
  /// `--hold-max` with `--hold 0`.
  ///
  /// - Parameters:
  ///   - given: the long names of all flags that are set.
  ///   - sockets: from the service manager. They take the place of options.
  /// - Throws: wrong use, with the name of such a flag, and of the one that is the reason.
  func refuseIneffective(_ given: Set<String>, beside sockets: [ActivatedSocket]) throws {
    func need(_ isMet: Bool, _ otherwise: String, for flags: String...) throws {
      guard !isMet, let flag = flags.first(where: given.contains) else { return }
      throw ValidationError("\(flag): has no effect \(otherwise)")
    }
    let asksConsul = discovery.vaultAddr.isEmpty
    try need(
      asksConsul, "with --vault-addr", for: "--ip", "--poll-interval", "--checkid", "--service",
      "--active-tag", "--require-tag", "--select", "--target", "--verify-target", "--datacenter",
      "--namespace", "--partition", "--vanish-grace")
    try need(
      !asksConsul || discovery.verifyTarget, "without --vault-addr or --verify-target",
      for: "--vault-cacert", "--probe-interval", "--probe-timeout")
    try need(
      asksConsul || !discovery.vaultAddr.allSatisfy { $0.lowercased().hasPrefix("http:") },
      "with http:// in each --vault-addr", for: "--vault-cacert")
    let urls = discovery.targetTemplate.map { [$0] } ?? discovery.vaultAddr
    try need(
      !urls.contains { $0.lowercased().hasPrefix("http:") },
      "with http:// in --target-template or --vault-addr", for: "--https")
    let select = discovery.select ?? (inherited.checkid == nil ? .auto : .check)
    try need(select != .check, "with --select check, or --checkid alone", for: "--active-tag")
    try need(discovery.printTarget, "without --print-target", for: "--json")

    try need(
      !inherited.certPath.isEmpty, "without --cert-path", for: "--tls-policy", "--tls-min",
      "--tls-ciphers", "--tls-ciphersuites", "--tls-groups", "--cert-watch", "--ticket-key-file",
      "--ticket-key-state", "--client-ca")
    try need(tls.ticketKeyFile == nil, "with --ticket-key-file", for: "--ticket-key-state")
    // A security level in the list, as in `@SECLEVEL=3`, applies to TLS 1.3 as well.
    try need(
      (tls.tlsMin ?? TLSPolicy(tls.tlsPolicy).minimumVersion) == .tls12
        || tls.tlsCiphers?.contains("@") == true,
      "with --tls-policy modern or --tls-min 1.3", for: "--tls-ciphers")
    try need(
      tls.clientCa != nil, "without --client-ca", for: "--client-verify", "--client-depth",
      "--client-crl")

    try need(
      listening.proxyProtocol != .off, "without --proxy-protocol", for: "--proxy-protocol-from",
      "--proxy-header-timeout")
    try need(listening.accessLog == .on, "without --access-log", for: "--log-path")
    for socket in sockets {
      let reason =
        "with systemd's socket `\(socket.name)`: ListenStream= in its unit has the address"
      try need(!["https", "http"].contains(socket.name), reason, for: "--bind", "--port")
      try need(socket.name != "admin", reason, for: "--admin")
      try need(socket.name != "health", reason, for: "--health-listen")
    }
    try need(
      limits.maxRequestLine <= limits.maxHead, "above --max-head", for: "--max-request-line")
  }
}
