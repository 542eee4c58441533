/// Why a file for Consul or the nodes is unusable.
package struct FileFault: Equatable, Sendable {
  package let error: DiscoveryError
  /// If not, a start only warns of it.
  package let failsStart: Bool

  package init(_ error: DiscoveryError, failsStart: Bool) {
    self.error = error
    self.failsStart = failsStart
  }

  /// Without the options that name the file.
  fileprivate var cause: String {
    if case .credentials(_, let cause) = error { "\(cause)" } else { error.message }
  }
}

/// The files for Consul and the nodes. A running process keeps the last good content of each, which
/// the next process will not have.
package struct OutboundFiles: Sendable {
  private let nodes: OutboundSecurity?
  private let probesUseTLS: Bool
  private let consul: ConsulAccess?

  package init(of configuration: DiscoveryConfiguration) {
    nodes = configuration.probeSettings?.security
    probesUseTLS = configuration.probesUseTLS
    consul = if case .consul(let settings) = configuration.source { settings.access } else { nil }
  }

  private var tokenPath: String? {
    if case .file(let path) = consul?.token { path } else { nil }
  }

  package var isEmpty: Bool {
    tokenPath == nil && nodes?.readsFiles != true && consul?.security.readsFiles != true
  }

  /// Reads all files. A fault that would harm neither a start nor a connection is left out.
  package func check() -> [FileFault] {
    var faults = (nodes?.checkFiles().faults ?? []).filter { $0.failsStart || probesUseTLS }
    if let consul {
      let usesTLS = consul.endpoints.contains(where: \.usesTLS)
      let found = consul.security.checkFiles(usesTLS: usesTLS).faults
      faults += found.filter { $0.failsStart || usesTLS }
    }
    if let tokenPath {
      do { _ = try ConsulAccess.readToken(tokenPath) } catch {
        faults.append(FileFault(error, failsStart: true))
      }
    }
    // One file may serve for both Consul and the nodes.
    var causes: Set<String> = []
    return faults.filter { causes.insert($0.cause).inserted }
  }
}
