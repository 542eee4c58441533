import Glibc
package import Redirect
package import Sys
import TLS

/// How the unit's `ExecStop=` commands let the running process stop without a drain.
///
/// ```
/// check-restart, as root      systemd restarts a unit that starts quickly     ─► request
/// set-up                      it has verified the changed settings            ─► verified
/// try-restart, as the service the next start will work and find a target      ─► permit
/// the daemon, at the signal   takes the permit
/// ```
///
/// Without a permit the daemon drains, so whatever fails on the way leaves the safe behaviour. The
/// files are in the runtime directory, and their names have systemd's ID of the running process.
package struct RestartHandover {
  package enum Marker: String {
    case request, verified, permit
  }

  private let directory: String
  private let invocationID: String

  package init(directory: String, invocationID: String) {
    self.directory = directory
    self.invocationID = invocationID
  }

  /// Nil outside a unit with a runtime directory.
  package init?(environment: [String: String]) {
    // systemd separates several directories by colons.
    guard let directory = environment["RUNTIME_DIRECTORY"]?.split(separator: ":").first,
      let invocationID = environment["INVOCATION_ID"]
    else { return nil }
    self.init(directory: String(directory), invocationID: invocationID)
  }

  private func path(_ marker: Marker) -> String {
    "\(directory)/restart-\(marker.rawValue)-\(invocationID)"
  }

  package func leave(_ marker: Marker, text: String = "") throws(SystemError) {
    let bytes = Array(text.utf8)
    try replaceFile(at: path(marker), with: bytes.span)
  }

  /// - Returns: whether it was there.
  @discardableResult
  package func remove(_ marker: Marker) -> Bool {
    // unlink(2) only reads the C string, which lives for the call.
    unsafe unlink(path(marker)) == 0
  }

  package func takePermit() -> RestartPermit? {
    defer { remove(.permit) }
    let file = try? FileContents(path: path(.permit), bytesMax: 1024)
    return file.flatMap { RestartPermit(text: $0.text) }
  }
}

/// Says that the next process will start at once, and with which settings.
///
/// In an upgrade the next release writes it, so its text and the digest are a versioned format.
package enum RestartPermit: Equatable {
  case verifiedBySetup
  case settings(digest: String)

  package enum Obstacle: String {
    case changedSettings = "the settings have changed"
    case ownSocket = "a client port has no socket unit"
    case passthrough = "a passthrough port stops only when its connections have ended"
    case failover = "clients are waiting for a failover"
  }

  package init(for configuration: DaemonConfiguration) {
    let variables = configuration.clientVariables.map { "\($0.name)=\($0.value)" }
    let bytes = Array((configuration.settings.arguments + variables).joined(separator: "\0").utf8)
    self = .settings(digest: sha256Text(bytes.span))
  }

  init?(text: String) {
    let words = text.split(separator: " ")
    guard words.count == 2, words[0] == "1" else { return nil }
    self = words[1] == "verified" ? .verifiedBySetup : .settings(digest: String(words[1]))
  }

  package var text: String {
    switch self {
    case .verifiedBySetup: "1 verified"
    case .settings(let digest): "1 \(digest)"
    }
  }

  /// Why the running process has to drain nevertheless; nil if it need not.
  package func obstacle(for running: DaemonConfiguration, destination: Destination) -> Obstacle? {
    if self != .verifiedBySetup, self != RestartPermit(for: running) { return .changedSettings }
    if running.passthrough != nil { return .passthrough }
    if !running.hasActivatedClientPorts { return .ownSocket }
    if destination.suspicion == .lasting { return .failover }
    return nil
  }
}

extension DaemonConfiguration {
  /// Whether clients wait in the kernel while no process runs.
  package var hasActivatedClientPorts: Bool {
    endpoints.allSatisfy { endpoint in
      if case .activated = endpoint.source { true } else { endpoint.name != .public }
    }
  }
}
