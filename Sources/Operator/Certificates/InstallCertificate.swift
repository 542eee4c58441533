import Configuration
import Sys
import TLS

/// `vault-redirector-install-certificate`: checks a new pair, and only then gives it to the service.
struct InstallCertificate {
  let request: RenewalRequest
  let host: any Host

  func run() -> ExitCode {
    do {
      try install()
      return .success
    } catch {
      host.complain("nothing was installed: \(error)")
      return error.exitCode
    }
  }

  private func install() throws(CommandError) {
    let chain = NamedBytes(name: request.chain, bytes: try host.readStream(request.chain))
    let key = NamedBytes(name: request.key, bytes: try host.readStream(request.key))
    // A set-up that has the lock may be waiting for the service, and the service for this command.
    let begun =
      try host.isInsideService ? Transaction(withoutWaitingOn: host) : Transaction(on: host)
    guard let transaction = begun else {
      return host.say(
        "skipped \(request.chain): a set-up or renewal is running, and the service cannot wait for it"
      )
    }
    host.ignoreSignals()
    let settings = serviceInvocation()?.settings
    let slot = try CertificateSlot.choose(
      for: CertificateFacts.ofLeaf(in: chain.bytes)?.keyType, in: settings, on: host)
    // With the service's CAs, as its reload will judge the pair.
    let check = ReplacementCheck(
      chain: chain, key: key, replacing: try host.read(slot.chain), policy: .intermediate,
      knownRoots: settings?.vaultAuthorities)

    if request.isHook, !request.isForced, check.action == .skip {
      let reason = "it shares no name with \(slot.chain), so it is no renewal"
      return host.say("skipped \(request.chain): \(reason)")
    }
    if let remedy = refusal(of: check) {
      for line in check.lines() { host.complain(line) }
      throw CommandError(exitCode: check.exitCode, message: remedy)
    }
    for line in check.lines(isOverridden: true) { host.say(line) }

    let installation = try PairInstallation(
      chain: chain.bytes, key: key.bytes, in: slot, keepsAccess: host.serviceLacksKeyGroup, on: host
    )
    try transaction.run(installation.changes)
    for warning in installation.warnings { host.complain("warning: \(warning)") }
    let files = slot.chain == slot.key ? slot.chain : "\(slot.chain) and \(slot.key)"
    host.say(installation.changes.isEmpty ? "already installed: \(files)" : "installed \(files)")
    switch check.action {
    case .install where slot.isChainCredential || slot.isKeyCredential:
      host.say(
        "systemd copies a credential at the start; to serve it: systemctl restart vault-redirector")
    case .install: break
    case .wait:
      host.say("the running service serves it once it is valid; do not restart before that")
    case .skip, .refuse:
      host.say("a reload refuses it; to serve it: systemctl restart vault-redirector")
    }
  }

  /// A unit that cannot start must not let the certificate of its running process expire.
  ///
  /// - Returns: nil if the settings cannot be read.
  private func serviceInvocation() -> Invocation? {
    do {
      if let expanded = try host.expandedInvocation() { return expanded }
    } catch {
      host.complain("warning: taking the paths from the environment file: \(error)")
    }
    do { return try Invocation(estimatedOn: host) } catch {
      host.complain("warning: cannot read the service's settings; assuming set-up's pair: \(error)")
      return nil
    }
  }

  /// The remedy, if the pair is refused.
  private func refusal(of check: ReplacementCheck) -> String? {
    if request.isHook, check.action == .install || check.action == .wait { return nil }
    switch check.exitCode {
    case .success: return nil
    case .lostName where request.isForced, .unavailable where request.isForced: return nil
    case .lostName:
      return "have it issued for every name, or add --force if no client uses the lost ones"
    case .unavailable:
      return "clients would reject this certificate; add --force if yours accept it"
    default: return "the service could not start with this pair, so --force does not apply"
    }
  }
}
