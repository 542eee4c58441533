import Handover
import Sys
import TLS

/// Why a changed source is not installed, and what ends that.
struct SourceRefusal: Equatable {
  let source: Source
  let cause: String
  /// Another program may have come to use the source's path, so no remedy deletes the source.
  let remedy: String

  var problem: String { "\(Self.heading(for: source))\(source.files): \(cause.clipped(to: 450))" }

  /// For `Refusals`.
  var line: String { "\(problem). Remedy: \(remedy)" }

  fileprivate static func heading(for source: Source) -> String {
    "\(source.copies[0]) is not replaced by its source, "
  }
}

extension SourceRefusal {
  private static let setUp = "run vault-redirector-setup with your present flags"

  private init(_ source: Source, _ cause: String, action: String) {
    self.init(
      source: source, cause: cause, remedy: "\(action). \(Self.remedyForAnotherProgram(source))")
  }

  /// For what the service could not start with, or following cannot read.
  init(_ source: Source, unusable cause: String) {
    self.init(source, cause, action: "correct the source")
  }

  /// For a fault of the host, and not of the source.
  init(_ source: Source, obstacle cause: String) {
    self.init(source: source, cause: cause, remedy: "remove that cause")
  }

  init(_ source: Source, distrust: PathWriters.Refusal) {
    self.init(
      source, "it has changed, but \(distrust)",
      action:
        "keep the source in a directory that only root may write, and \(Self.setUp) and that path")
  }

  init(changedToken source: Source) {
    self.init(
      source, "it has changed, and only Consul can judge a token",
      action:
        "\(Self.setUp) and CONSUL_HTTP_TOKEN_FILE=\(Self.words(of: source)), or a file that the "
        + "service reads in place")
  }

  init(_ source: Source, lostAuthorities subjects: [String]) {
    let names = subjects.map { "`\($0)`" }.joined(separator: ", ")
    self.init(
      source, "it lacks CAs of the live file that have not expired: \(names)",
      action:
        "add them to the source; or, to remove them, \(Self.setUp) and \(Self.words(of: source))")
  }

  init(sameKeyType source: Source) {
    self.init(
      source, unusable: "the service would have two pairs with one type of key, and could not start"
    )
  }

  /// - Parameters:
  ///   - decision: any but to install.
  ///   - canForce: whether the install command would replace this source's copy.
  init(_ source: Source, _ decision: PairDecision, canForce: Bool) {
    let objections = decision.objections.map(\.description).joined(separator: "; ")
    let force =
      "`vault-redirector-install-certificate --force \(Self.words(of: source)) && "
      + "systemctl restart vault-redirector`"
    switch decision.action {
    case .wait(let start):
      self.init(
        source: source, cause: "it is not valid before \(WallClock.text(start))",
        remedy: "wait, since it is installed once it is valid; or correct this host's clock")
    case _ where !canForce:
      self.init(source, unusable: "it has another type of key than its copy, and \(objections)")
    case .skip:
      self.init(
        source: source,
        cause: "it shares no name with the live certificate: \(decision.objections[0])",
        remedy:
          "correct the source. \(Self.remedyForAnotherProgram(source)). Only if your clients use the new names: \(force)"
      )
    case .refuse, .install:
      self.init(
        source, objections,
        action: "correct the source; or, to serve it as it is: \(force)")
    }
  }

  private static func remedyForAnotherProgram(_ source: Source) -> String {
    "If another program now uses the source's path, copy \(source.copies.joined(separator: " and ")) "
      + "to a directory of root's, and \(setUp) and the files there"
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
