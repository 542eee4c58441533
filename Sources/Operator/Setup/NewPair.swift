import Configuration
import Sys
import TLS

/// A pair that set-up copies over a live pair, or into an empty slot.
struct NewPair {
  let chain: NamedBytes
  let key: NamedBytes
  let slot: CertificateSlot
  /// The chain that its clients get now.
  let predecessor: [UInt8]?
  /// Whether the service already has this chain, in whichever file.
  let isInUse: Bool

  /// The verdict of a rotation.
  ///
  /// - Parameter service: with the CAs that the service will have.
  func check(for service: PairRequirements) throws(CommandError) {
    if isInUse { return }
    let check = ReplacementCheck(
      chain: chain, key: key, replacing: predecessor, for: service, by: .setUp(hasRecord: true))
    if check.exitCode == .success { return }
    let override = ["vault-redirector-install-certificate", "--force", chain.name, key.name]
    let remedy = "to use it anyway, first run: \(override.map(shellWord).joined(separator: " "))"
    throw CommandError(
      exitCode: check.exitCode,
      message: "--cert-path: the certificate is refused\n"
        + (check.lines + [remedy]).joined(separator: "\n"))
  }

  /// A retired certificate may have been the client certificate too.
  ///
  /// - Parameter present: the settings before this run.
  func checkTakeover(for service: PairRequirements, after present: Settings, on host: any Host)
    throws(CommandError)
  {
    guard present.presentsPair(at: slot.chain, resolve: host.resolvedPath) else { return }
    let client = try host.read(slot.chain)
    guard client != predecessor,
      let replacement = try? Replacement(chain: chain, key: key, replacing: client, for: service)
    else { return }
    let decision = PairDecision(replacement, by: .setUp(hasRecord: true), at: WallClock.now())
    guard decision.objections.contains(.lostClientAuth) else { return }
    throw CommandError(
      exitCode: .unavailable,
      message: "--cert-path: \(redacted(chain.name)) lacks the extended key usage clientAuth, and "
        + "would replace \(slot.chain), which the service also uses as its client certificate; "
        + "reissue it with clientAuth, or give the _CLIENT_CERT and _CLIENT_KEY variables other files"
    )
  }
}
