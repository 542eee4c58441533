import Discovery
import Redirect

/// The remedy that suggests `--target service`. By default, clients are sent to the node's name in
/// Consul. That is often a short host name, which is neither in DNS nor in the node's certificate.
struct NodeNameRemedy {
  let text =
    "if api_addr is each node's own address, use --target service, which sends clients there"
  /// Whether probes check the node's certificate against the node's name. If
  /// `VAULT_TLS_SERVER_NAME` is set, they check that name instead.
  private let probesVerifyNodeName: Bool

  /// Returns nil unless clients are sent to the node's name in Consul.
  init?(for discovery: DiscoveryConfiguration) {
    guard case .consul(let settings) = discovery.source, settings.rules.target == .node else {
      return nil
    }
    probesVerifyNodeName = settings.verification?.security.serverName == nil
  }

  /// Whether the node's probe has failed because of the node's name.
  func applies(to node: NodeReport) -> Bool {
    node.fault == .unresolvedName || (node.fault == .nameNotInCertificate && probesVerifyNodeName)
  }
}
