import Redirect

/// Chooses the active node from all that is known. The core is one table, `standing`, which is
/// shown in docs/discovery.md and covered by tests.
///
/// If nodes are asked themselves, a node that reports itself as active is the active one, and
/// Consul's tags only break ties. Otherwise only Consul's answer counts.
struct Selection: Equatable {
  /// What is known of one node.
  struct Known: Equatable {
    let node: ActiveNode
    let registration: Registration
    let opinion: Opinion
    /// Consul lists it as active, or it reports itself as active, even if it is barred.
    var isClaiming = false
    /// Its last answer; `.unknown` if it is not asked.
    var state = HealthState.unknown
    /// Of its registration; 0 if there is none.
    var modifyIndex: UInt64 = 0
    /// When it became active; nil if it was not asked or does not say.
    var activeSince: UTCTime?
    /// It is being asked for its active time.
    var isBeingDated = false
    /// The names in `--vault-addr` do not lead to it any more.
    var hasLeft = false
  }

  /// A node's own answer, judged together with the other nodes' answers.
  enum Opinion: Equatable, CaseIterable {
    /// Nodes are not asked.
    case notAsked
    /// It has not answered yet.
    case unheard
    /// It reports itself as active.
    case active
    /// It was active, and its next answer is late: it yields to any node that reports itself as
    /// active.
    case overdue
    /// It reports that it is not active, or refuses connections.
    case denied
    /// It does not answer. The fault may be on our side.
    case silent
    /// It has failed to answer several times while others answer, or a standby reports that it has
    /// lost the active node.
    case lost
    /// The answer does not come from Vault.
    case unclear
  }

  /// How selection treats one node.
  enum Standing: Equatable {
    /// It may be chosen.
    case candidate
    /// If clients are sent to it now, it stays until another node may be chosen.
    case kept
    /// It is not active, or clients must not be sent to it.
    case refused
    /// Nothing is known yet.
    case unknown
  }

  enum Decision: Equatable {
    /// Certain: this node is active, or (nil) none is.
    case publish(ActiveNode?)
    /// Nothing new is known: what is published stays.
    case keep
  }

  let known: [Known]
  /// The node that clients are sent to now.
  let published: ActiveNode?
  /// Consul is asked, and there is no usable answer.
  var isOpen = false

  static func standing(
    _ registration: Registration, _ opinion: Opinion, isPublished: Bool
  ) -> Standing {
    switch (registration, opinion) {
    case (.barred, _): .refused
    case (_, .active): .candidate
    case (_, .denied), (_, .lost): .refused
    // Only Consul's answer counts.
    case (.active, .notAsked): .candidate
    case (.hidden, .notAsked), (.vanished(isRecent: true), .notAsked):
      isPublished ? .kept : .refused
    case (_, .notAsked): .refused
    case (_, .unheard): isPublished ? .kept : .unknown
    case (_, .overdue): isPublished ? .kept : .refused
    // Neither Consul nor the node reports that it is well.
    case (.critical, _), (.vanished, _), (.inactive, .unclear): .refused
    case (_, .silent), (_, .unclear): isPublished ? .kept : .refused
    }
  }

  func standing(of known: Known) -> Standing {
    Self.standing(
      known.registration, known.opinion, isPublished: known.node.target == published?.target)
  }

  /// Why clients are not sent to a node. Nil if it may be chosen or stays, or if nothing is known
  /// yet.
  func refusal(of known: Known) -> Rejection? {
    guard standing(of: known) == .refused else { return nil }
    switch (known.registration, known.opinion) {
    case (.barred(let refusal), _): return refusal
    case (_, .denied):
      let text = known.state.isAnswer ? "it says that it is \(known.state.name)" : known.state.text
      return Rejection(.denied, text)
    case (_, .unclear): return Rejection(.unexpected, "it answers \(known.state.text)")
    case (_, .lost), (_, .silent):
      if case .untrusted = known.state { return Rejection(.tls, known.state.text) }
      return Rejection(.silent, known.state.text)
    case (.inactive(let text), _): return Rejection(.registration, text)
    case (.critical(let text), _): return Rejection(.critical, text)
    case (.vanished, _), (.hidden, _): return Rejection(.vanished, "it is no longer registered")
    case (.active, _), (.unasked, _): return nil
    }
  }

  /// The nodes that may be chosen. One that Consul has not listed for longer than the grace period,
  /// or that its name has left, yields to the others: it may be the active node of a cluster that
  /// was replaced.
  var candidates: [Known] {
    let all = known.filter { standing(of: $0) == .candidate }
    let listed = all.filter { $0.registration != .vanished(isRecent: false) && !$0.hasLeft }
    return listed.isEmpty ? all : listed
  }

  /// The reasons for active nodes that clients must not be sent to.
  var forbidden: [String] {
    known.compactMap { known in
      guard case .barred(let refusal) = known.registration, refusal.reason == .forbidden,
        known.isClaiming
      else { return nil }
      return refusal.text
    }
  }

  var decision: Decision {
    if let best { return .publish(best.node) }
    guard let published else {
      let isUnknown = isOpen || known.contains { standing(of: $0) == .unknown }
      let isBlind = !known.isEmpty && known.allSatisfy { $0.opinion == .silent }
      return isUnknown || isBlind ? .keep : .publish(nil)
    }
    let isKept = known.contains { $0.node.target == published.target && standing(of: $0) == .kept }
    return isKept ? .keep : .publish(nil)
  }

  /// The best candidate, by the first of these rules that decides:
  ///
  /// - the published node, while a candidate is being asked for its active time;
  /// - the node that became active last, if all candidates have said when;
  /// - the published node, if it was asked itself and Consul reports nothing against it;
  /// - the newest registration as active;
  /// - the first by name, so that all redirectors agree.
  private var best: Known? {
    let candidates = candidates
    if candidates.contains(where: \.isBeingDated),
      let incumbent = candidates.first(where: { $0.node.target == published?.target })
    {
      return incumbent
    }
    let times = candidates.compactMap(\.activeSince)
    if times.count == candidates.count, Set(times).count > 1, let latest = times.max() {
      return candidates.first { $0.activeSince == latest }
    }
    return candidates.min { rank($0) < rank($1) }
  }

  /// Smaller is better.
  private func rank(_ known: Known) -> (Int, Int, UInt64, String) {
    let isIncumbent = known.opinion == .active && known.node.target == published?.target
    let registration =
      switch known.registration {
      case .active: 0
      case .inactive, .unasked, .hidden: 1
      case .critical, .vanished, .barred: 2
      }
    return (
      isIncumbent && registration < 2 ? 0 : 1, registration, UInt64.max - known.modifyIndex,
      known.node.name
    )
  }
}

/// How Consul lists a node.
enum Registration: Equatable, Sendable {
  /// Consul is not used.
  case unasked
  /// Registered as active, and no check is critical.
  case active
  /// Registered, but not as active; with the reason.
  case inactive(String)
  /// Registered, but a check is critical; with the reason.
  case critical(String)
  /// Missing from Consul's last complete answer. If that is recent, the node's agent may only be
  /// restarting.
  case vanished(isRecent: Bool)
  /// Unknown: Consul's answer may hide the node, or there is no usable answer.
  case hidden
  /// Clients are never sent there, whatever the node says; with the reason.
  case barred(Rejection)
}

/// Why clients are not sent to a node, for health, `--print-target`, the log and metrics.
struct Rejection: Equatable, Sendable {
  /// The value of a metric's label.
  enum Reason: String, CaseIterable, Sendable {
    /// The node has no usable address.
    case address
    /// An operator has put the node into maintenance.
    case maintenance
    /// The node lacks a `--require-tag`.
    case requiredTag = "required_tag"
    /// Not in `--allow-target`, or this redirector itself.
    case forbidden
    /// By its tag or check in Consul the node is not the active one.
    case registration
    /// A check in Consul is critical.
    case critical
    /// The node is no longer registered.
    case vanished
    /// The node reports that it is not active, or refuses connections.
    case denied
    /// The node does not answer.
    case silent
    /// The TLS handshake failed, or the certificate is not trusted.
    case tls
    /// The answer does not come from Vault.
    case unexpected
  }

  let reason: Reason
  /// Printable ASCII on one line, without query strings.
  let text: String

  init(_ reason: Reason, _ text: String) {
    self.reason = reason
    self.text = text
  }
}
