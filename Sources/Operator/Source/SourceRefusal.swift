import Handover
import Sys
import TLS

/// Why a changed source is not installed, and what ends that.
struct SourceRefusal: Equatable {
  let source: Source
  let cause: String
  private let action: String

  /// Another program may have come to use the source's path, so no remedy deletes the source.
  var remedy: String {
    "\(action). If another program now uses that path, copy \(source.copies.joined(separator: " and ")) "
      + "to a directory of root's, and run vault-redirector-setup with the files there"
  }

  var problem: String { "\(Self.heading(for: source))\(source.files): \(cause.clipped(to: 450))" }

  /// For `Refusals`.
  var line: String { "\(problem). Remedy: \(remedy)" }

  fileprivate static func heading(for source: Source) -> String {
    "\(source.copies[0]) is not replaced by its source, "
  }
}

extension SourceRefusal {
  /// For what the service could not start with.
  init(_ source: Source, unusable cause: String) {
    self.init(source: source, cause: cause, action: "correct the source")
  }

  /// For a fault of the host, and not of the source's content.
  init(_ source: Source, obstacle cause: String) {
    self.init(source: source, cause: cause, action: "remove that cause")
  }

  init(_ source: Source, distrust: PathWriters.Refusal) {
    self.init(
      source: source, cause: "it has changed, but \(distrust)",
      action: "keep the source in a directory that only root may write, and run "
        + "vault-redirector-setup with it")
  }

  init(changedToken source: Source) {
    self.init(
      source: source, cause: "it has changed, and only Consul can judge a token",
      action: "run vault-redirector-setup with CONSUL_HTTP_TOKEN_FILE=\(Self.words(of: source)), "
        + "or with a file that the service reads in place")
  }

  init(_ source: Source, lostAuthorities subjects: [String]) {
    let names = subjects.map { "`\($0)`" }.joined(separator: ", ")
    self.init(
      source: source, cause: "it lacks CAs of the live file that have not expired: \(names)",
      action: "add them to the source; or, to remove them, run vault-redirector-setup with "
        + Self.words(of: source))
  }

  init(sameKeyType source: Source) {
    self.init(
      source, unusable: "the service would have two pairs with one type of key, and could not start"
    )
  }

  /// - Parameter decision: any but to install.
  init(_ source: Source, _ decision: PairDecision) {
    var cause = decision.objections.map(\.description).joined(separator: "; ")
    if decision.action == .skip { cause = "it shares no name with the live certificate" }
    var action =
      "correct the source; or, to serve it as it is: `vault-redirector-install-certificate --force "
      + "\(Self.words(of: source)) && systemctl restart vault-redirector`"
    if case .wait = decision.action { action = "wait, since it is installed once it is valid" }
    self.init(source: source, cause: cause, action: action)
  }

  private static func words(of source: Source) -> String {
    source.paths.map { shellWord(redacted($0)) }.joined(separator: " ")
  }
}

extension Refusals {
  func line(about source: Source) -> String? {
    lines.first { $0.hasPrefix(SourceRefusal.heading(for: source)) }
  }

  /// - Parameter adds: false only ends or updates these refusals.
  func updated(to found: [SourceRefusal], adds: Bool) -> Refusals {
    Refusals(found.filter { adds || line(about: $0.source) != nil }.map(\.line))
  }
}

extension Host {
  /// A failure must not stop a start, a set-up or a renewal. The next tick tries again.
  func publishIfPossible(_ next: Refusals) {
    if next == refusals { return }
    do { try publish(next) } catch {
      complain("warning: the service's status may be outdated for a minute: \(error)")
    }
  }
}
