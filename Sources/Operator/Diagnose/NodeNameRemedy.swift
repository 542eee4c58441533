import Discovery
import Redirect

/// By default, clients are sent to Consul's name of the node. That is often a short host name, which
/// is neither in DNS nor in the node's certificate.
struct NodeNameRemedy {
  let text =
    "if api_addr is each node's own address, use --target service, which sends clients there"
  /// `VAULT_TLS_SERVER_NAME` makes probes verify another name, whatever the target is.
  private let probesVerifyNodeName: Bool

  /// Nil unless the target is that name.
  init?(for discovery: DiscoveryConfiguration) {
    guard case .consul(let settings) = discovery.source, settings.rules.target == .node else {
      return nil
    }
    probesVerifyNodeName = settings.verification?.security.serverName == nil
  }

  /// Whether the node's probe has failed because of the name.
  func applies(to node: NodeReport) -> Bool {
    node.fault == .unresolvedName || (node.fault == .nameNotInCertificate && probesVerifyNodeName)
  }
}
