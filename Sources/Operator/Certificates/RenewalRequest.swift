import Configuration
import TLS

/// The install command's arguments. If they name no files, the command runs as a hook, and takes
/// the paths from certbot's or lego's environment variables.
struct RenewalRequest {
  private static let usage = "usage: vault-redirector-install-certificate [--force] CHAIN KEY"
  static let help = """
    \(usage)

    Checks a certificate chain and its key, and installs them in /etc/vault-redirector, in place of
    the service's pair with that type of key. Keeps the previous files as FILE~.

      --force  Install a certificate that lacks a name of the live one, or that clients reject.
               Also install files that the running service could not read, or does not use.
    """

  let chain: String
  let key: String
  let isForced: Bool
  /// Whether certbot or lego runs the command as a hook. Nobody watches a hook, and certbot never
  /// retries it, so a rejection could let the certificate expire. A hook therefore rejects only a
  /// pair that is worse than the current pair. A manual run is stricter.
  private let isHook: Bool

  var caller: PairDecision.Caller { isHook && !isForced ? .hook : .command(isForced: isForced) }

  init(arguments: [String], environment: [String: String]) throws(CommandError) {
    func variable(_ names: String...) -> String? {
      names.compactMap { environment[$0] }.first { !$0.isEmpty }
    }
    var files = arguments.filter { $0 != "--force" }
    isForced = files.count != arguments.count
    isHook = files.isEmpty
    if isHook, let lineage = variable("RENEWED_LINEAGE") {
      files = ["\(lineage)/fullchain.pem", "\(lineage)/privkey.pem"]
    } else if isHook {
      files = [
        variable("LEGO_HOOK_CERT_PATH", "LEGO_CERT_PATH"),
        variable("LEGO_HOOK_CERT_KEY_PATH", "LEGO_CERT_KEY_PATH"),
      ].compactMap(\.self)
    }
    guard files.count == 2, !files.contains(where: { $0.isEmpty || $0.hasPrefix("-") }) else {
      throw CommandError(exitCode: .usage, message: Self.usage)
    }
    chain = files[0]
    key = files[1]
  }
}
