import Sys
import TLS

/// Why a sync does not bring an installed copy in line with its source. `SourceRemedies` says what
/// the operator can do about it.
struct SourceRejection: Equatable {
  enum Cause: Equatable {
    /// The host is at fault rather than the source, as with invalid settings or a full disk.
    case obstacle(String)
    case unreadable(String)
    /// The service could not use the new content.
    case unusable(String)
    case distrust(PathWriters.Rejection)
    case changedToken
    /// The source is a CA file that an untrusted user may write. See `Host.trustsAuthorities`.
    case otherWriters
    /// The source file adds CAs, but is not installed, because it also drops unexpired CAs that the
    /// installed copy has. The values are the subjects of the dropped CAs.
    case wouldLoseAuthorities([String])
    /// The source file has dropped unexpired CAs, which the installed copy retains. The copy has,
    /// or will get, every CA of the source file. The values are the subjects of the dropped CAs.
    case leftoverAuthorities([String])
    case missingKey
    /// The certificate becomes valid at this Unix time.
    case notValid(before: Int64)
    case noSharedName(PairFault)
    /// The new certificate is worse than the installed one in these ways.
    case objections([PairFault])
  }

  let source: Source
  let cause: Cause

  init(_ source: Source, _ cause: Cause) {
    self.source = source
    self.cause = cause
  }

  /// The rejection as a sentence. It must begin with the path of the source's first installed copy,
  /// because `Refusals.line(about:)` finds the published line by that path.
  var problem: String {
    let state =
      if case .leftoverAuthorities = cause {
        "still has a certificate that its source, \(source.files), lacks"
      } else {
        "is not replaced by its source, \(source.files)"
      }
    return "\(source.copyPaths[0]) \(state): \(cause.text.clippedOutsideCommands(to: 450))"
  }
}

extension SourceRejection.Cause {
  static let sameKeyType = unusable(
    "the service would have two pairs with one type of key, and could not start")

  /// Converts `PairDecision`'s decision not to install a pair into a cause of rejection.
  ///
  /// - Parameter canForce: Whether the install command with `--force` would replace this source's
  ///   copy, rather than the service's other pair.
  init(_ decision: PairDecision, canForce: Bool) {
    let objections = Self.objections(decision.objections)
    switch decision.action {
    case .wait(let start): self = .notValid(before: start)
    // `--force` could replace the wrong pair, so use `unusable`, whose remedy does not suggest it.
    case _ where !canForce:
      self = .unusable("it has another type of key than its copy, and \(objections.text)")
    case .skip: self = .noSharedName(decision.objections[0])
    case .reject, .install: self = objections
    }
  }

  /// Whether the remedy is to run the setup command with this source. The source may be correct,
  /// but a sync is not allowed to apply the change.
  var needsSetupCommand: Bool {
    switch self {
    case .changedToken, .otherWriters, .wouldLoseAuthorities, .leftoverAuthorities, .distrust: true
    case .obstacle, .unreadable, .unusable, .missingKey, .notValid, .noSharedName, .objections:
      false
    }
  }

  private static func list(_ subjects: [String]) -> String {
    subjects.map { "`\($0)`" }.joined(separator: ", ")
  }

  fileprivate var text: String {
    switch self {
    case .obstacle(let text), .unreadable(let text), .unusable(let text): text
    case .distrust(let refusal): "it has changed, but \(refusal)"
    case .changedToken: "it has changed, and only Consul can judge a token"
    case .otherWriters: "it has changed, and other users than root may write it"
    case .wouldLoseAuthorities(let subjects):
      "it lacks CAs of the live file that have not expired: \(Self.list(subjects))"
    case .leftoverAuthorities(let subjects): Self.list(subjects)
    case .missingKey: "the chain has changed, and the key's file is missing"
    case .notValid(let start): "it is not valid before \(WallClock.text(start))"
    case .noSharedName(let fault): "it shares no name with the live certificate: \(fault)"
    case .objections(let faults): faults.map(\.description).joined(separator: "; ")
    }
  }
}
