import Redirect
import Sys

/// The source's last list, completed from earlier ones where it is partial, and the grace period of
/// a target that has been deregistered.
struct Membership {
  private let isRegistry: Bool
  private let isProbed: Bool
  private let grace: Duration
  /// Nil before the first list, and after a registry's has expired.
  private(set) var list: MemberList?
  /// The members that may be probed. They outlive an expired list.
  private(set) var probeable: [Member] = []
  /// The index of each target in `list`.
  private var indices: [RedirectTarget: Int] = [:]
  private var absence = Absence.no

  /// Whether the current target is missing from a registry's complete list.
  private enum Absence: Equatable {
    case no
    case since(MonotonicTime)
    case pastGrace
  }

  init(isRegistry: Bool, isProbed: Bool, grace: Duration) {
    self.isRegistry = isRegistry
    self.isProbed = isProbed
    self.grace = grace
  }

  var graceEnd: MonotonicTime? {
    if case .since(let start) = absence { start + grace } else { nil }
  }

  func member(at target: RedirectTarget) -> Member? {
    indices[target].flatMap { list?.members[$0] }
  }

  /// The listed members, and then those of `others` that are not listed.
  func members(and others: [Member]) -> [Member] {
    var members = list?.members ?? []
    var seen = Set(indices.keys)
    for var member in others where !seen.contains(member.target) {
      seen.insert(member.target)
      if member.claim.exclusion == nil { member.claim = claimOfUnlisted }
      member.revision = 0
      members.append(member)
    }
    return members
  }

  private var claimOfUnlisted: Claim {
    guard isRegistry else { return .none }
    return list?.completeness == .complete
      ? .deregistered(isRecent: absence != .pastGrace) : .unknown
  }

  /// - Returns: false if the list is ignored: a stale one is used only if there is no better one.
  mutating func update(_ new: MemberList, hasTarget: Bool) -> Bool {
    switch new.completeness {
    case .complete:
      replace(with: new)
    case .partial:
      // Without probes, a list that has the active node is all that is needed.
      replace(with: !isProbed && new.hasActive ? new : new.completed(by: list))
    case .stale:
      guard list == nil || (list?.completeness == .stale && !hasTarget) else { return false }
      replace(with: new)
    }
    let named = Set(new.members.map(\.target))
    let old = new.completeness == .complete ? [] : probeable.filter { !named.contains($0.target) }
    let usable = new.members.filter(\.isProbed)
    probeable = Array((usable + old).prefix(MemberList.membersMax))
    return true
  }

  /// The next complete list replaces it.
  mutating func addProbeable(_ member: Member) {
    if !probeable.contains(where: { $0.target == member.target }) { probeable.append(member) }
  }

  mutating func expire() {
    if isRegistry { replace(with: nil) }
  }

  /// Starts or cancels the grace period.
  mutating func track(_ target: RedirectTarget?, now: MonotonicTime) {
    if let target, isRegistry, list?.completeness == .complete, indices[target] == nil {
      if absence == .no { absence = .since(now) }
    } else {
      absence = .no
    }
  }

  mutating func endGrace() { absence = .pastGrace }

  private mutating func replace(with new: MemberList?) {
    list = new
    indices = Dictionary(zip((new?.members ?? []).map(\.target), 0...)) { first, _ in first }
  }
}

extension MemberList {
  /// This list, and the members of an older one that it does not have.
  fileprivate func completed(by older: MemberList?) -> MemberList {
    guard let older else { return self }
    let named = Set(members.map(\.target))
    var list = self
    list.members += older.members.filter { !named.contains($0.target) }
    list.entries += older.entries.filter {
      if case .member(let target) = $0.link { !named.contains(target) } else { false }
    }
    list.members = Array(list.members.prefix(Self.membersMax))
    list.entries = Array(list.entries.prefix(Self.membersMax))
    return list
  }
}
