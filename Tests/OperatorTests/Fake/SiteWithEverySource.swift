import Configuration
import TestSupport
import Testing

@testable import Operator

/// A host on which set-up also copies the three files of CAs, and Consul's token.
protocol SiteWithEverySource: SiteWithSource {
  var sources: [FileKind: String] { get }
}

extension SiteWithEverySource {
  static func writeSources(trusting authority: Authority) throws -> [FileKind: String] {
    var sources = [FileKind.consulToken: try Scratch.write("first-secret\n", "token")]
    for kind in FileKind.authorities {
      sources[kind] = try Scratch.write(Scratch.read(authority.pair.certificate), "ca.pem")
    }
    return sources
  }

  func setUp(with paths: [FileKind: String], pair: Authority.Pair, adding more: String = "")
    -> ExitCode
  {
    let flags =
      "-c \(pair.certificate) -k \(pair.key) --vault-cacert \(paths[.vaultAuthorities] ?? "") \(more)"
    return host.setUp(
      "https://127.0.0.1:8501 -S --balancer nlb \(flags) --client-ca \(paths[.clientAuthorities] ?? "")",
      environment: [
        "CONSUL_CACERT": paths[.consulAuthorities] ?? "",
        "CONSUL_HTTP_TOKEN_FILE": paths[.consulToken] ?? "",
      ])
  }

  func copy(_ kind: FileKind) -> String { kind.paths(in: host.layout)[0] }

  func isEqual(_ kind: FileKind) -> Bool {
    host[file: copy(kind)] == sources[kind].flatMap { host[file: $0] }
  }

  func overwrite(_ kind: FileKind, with certificates: String...) throws {
    try Scratch.write(certificates.map(Scratch.read).joined(), to: #require(sources[kind]))
  }

  /// The operator's first command again.
  func repeatSetup() -> ExitCode { setUp(with: sources, pair: source) }

  /// Whether the copy has exactly these files' content, in this order.
  func has(_ kind: FileKind, _ certificates: String...) throws -> Bool {
    try host[file: copy(kind)] == certificates.map(Scratch.read).joined()
  }

  /// Whether a tick does nothing, and leaves so many refusals.
  func isAtRest(refusals: Int = 0) -> Bool {
    host.tick() == .success && !host.hasAskedForLock && host.refusals.lines.count == refusals
  }
}
