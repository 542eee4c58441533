/// The files for Consul and the nodes. A running process can do without one of them for a long time,
/// over its open connections, but no process starts without it.
package struct OutboundFiles: Sendable {
  private let nodes: OutboundSecurity?
  private let consul: ConsulAccess?

  package init(of configuration: DiscoveryConfiguration) {
    nodes = configuration.probeSettings?.security
    consul = if case .consul(let settings) = configuration.source { settings.access } else { nil }
  }

  private var tokenPath: String? {
    if case .file(let path) = consul?.token { path } else { nil }
  }

  package var isEmpty: Bool {
    tokenPath == nil && nodes?.readsFiles != true && consul?.security.readsFiles != true
  }

  /// Reads all files, and has a line for each with which a start would fail.
  package func errors() -> [String] {
    var errors = nodes?.fileErrors() ?? []
    if let consul {
      errors += consul.security.fileErrors(usesTLS: consul.endpoints.contains(where: \.usesTLS))
    }
    if let tokenPath {
      do { _ = try ConsulAccess.readToken(tokenPath) } catch { errors.append(error.message) }
    }
    // One file may have a certificate and its key, or serve for both Consul and the nodes.
    return Set(errors).sorted()
  }
}
