package import TLS

/// Why a file for Consul or the nodes is unusable.
package struct FileFault: Equatable, Sendable {
  package let error: DiscoveryError
  /// Whether the fault prevents the daemon from starting. Otherwise the daemon only warns at
  /// startup.
  package let failsStart: Bool
  /// Whether this process read usable content from the file earlier, and keeps using that content.
  package let hasEarlierContent: Bool

  init(_ error: DiscoveryError, failsStart: Bool, hasEarlierContent: Bool) {
    self.error = error
    self.failsStart = failsStart
    self.hasEarlierContent = hasEarlierContent
  }

  /// The error's text, for finding duplicates. Two options can name the same TLS file, so the text
  /// omits the options.
  fileprivate var cause: String {
    if case .credentials(_, let cause) = error { "\(cause)" } else { error.message }
  }
}

/// The CA, client certificate and token files for connections to Consul and the nodes.
/// `TLSReloader` checks them, because a broken file could go unnoticed: the daemon keeps using the
/// file's last good content, and loses that content at the next restart.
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

  private var consulUsesTLS: Bool { consul?.endpoints.contains(where: \.usesTLS) ?? false }

  /// The certificates whose expiry is watched. It reads no file.
  /// - Our client certificates.
  /// - The CA that expires last among Consul's configured CAs, and likewise among the nodes'. No CA
  ///   is listed if TLS or verification is off.
  package var expiring: [Expiring] {
    let consul = consulUsesTLS ? consul?.security : nil
    let clients = [nodes, consul].flatMap { $0?.expiringClient ?? [] }
    let authorities = [probesUseTLS ? nodes : nil, consul].compactMap { $0?.expiringAuthority }
    // One certificate may serve for both Consul and the nodes.
    var seen: Set<Expiring> = []
    return (clients + authorities).filter { seen.insert($0).inserted }
  }

  /// Reads all files, and returns the faults that would harm a start or a connection.
  package func check() -> [FileFault] {
    var faults = (nodes?.checkFiles().faults ?? []).filter { $0.failsStart || probesUseTLS }
    if let consul {
      let found = consul.security.checkFiles(usesTLS: consulUsesTLS).faults
      faults += found.filter { $0.failsStart || consulUsesTLS }
    }
    if let tokenPath {
      do { _ = try ConsulAccess.readToken(tokenPath) } catch {
        faults.append(FileFault(error, failsStart: true, hasEarlierContent: true))
      }
    }
    // One file may serve for both Consul and the nodes.
    var causes: Set<String> = []
    return faults.filter { causes.insert($0.cause).inserted }
  }
}
