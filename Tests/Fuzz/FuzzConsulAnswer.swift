import Redirect

@testable import Discovery

@c(LLVMFuzzerTestOneInput)
func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  // libFuzzer owns `count` bytes at `data` during this call.
  let body = unsafe Array(UnsafeBufferPointer(start: data, count: count))
  _ = LeaderReport(.success(OutboundResponse(status: 200, body: body)))?.activeSince
  if let node = RedirectTarget(scheme: .https, host: "seed", port: 8200) {
    let hint = LeaderHint(
      .success(OutboundResponse(status: 200, body: body)), from: node, requiresHTTPS: false)
    check(hint.leader?.scheme != .http, "https never leads to http")
  }
  for status in [200, 429, 472, 501, 503] {
    let state = HealthReport(.success(OutboundResponse(status: status, body: body))).state
    check(
      state.status == status, "the state keeps the response's status")
  }
  let entries: [ServiceEntry]
  do throws(ServiceEntryError) {
    entries = try ServiceEntry.list(from: body)
  } catch {
    check(
      error != .nestedTooDeep || body.count > JSONLimits.nestingMax,
      "a short body is not nested too deeply")
    return 0
  }
  check((try? ServiceEntry.list(from: body)) == entries, "the same body gives the same entries")
  for rules in everyRule { checkSelection(entries, rules) }
  return 0
}

private let everyMode: [SelectionMode] = [.tag, .check(id: nil), .check(id: "a"), .auto(id: nil)]

private let everyRule: [SelectionRules] = everyMode.flatMap { mode in
  [TargetRule.node, .ip, .service, .wan, .lan].map {
    SelectionRules(mode: mode, target: $0, scheme: .https)
  }
}

private func checkSelection(_ entries: [ServiceEntry], _ rules: SelectionRules) {
  let list = MemberList(entries, rules: rules)
  let kept = Duplicates.removed(from: entries, rules: rules.resolvingAuto(for: entries))
  check(list.entries.count == kept.count, "each kept instance is read")
  check(Set(kept.map(\.nodeName)) == Set(entries.map(\.nodeName)), "no node is lost")
  let targets = entries.compactMap { rules.target.resolve($0, scheme: rules.scheme).target }
  check(Set(list.members.map(\.target)) == Set(targets), "no target is lost")
  let selected = selection(list)
  let reversed = selection(MemberList(entries.reversed(), rules: rules))
  check(
    reversed.candidates.count == selected.candidates.count,
    "the order of the entries does not change the number of candidates")
  guard case .publish(let chosen) = selected.outcome else {
    check(false, "a response leads to a decision")
    return
  }
  check(selected.candidates.isEmpty == (chosen == nil), "a node is chosen if there is a candidate")
  guard let chosen else { return }
  guard list.members.contains(where: { $0.node == chosen && $0.claim == .active }),
    let index = list.entries.firstIndex(where: { $0.link == .member(chosen.target) })
  else {
    check(false, "the chosen node is registered as active")
    return
  }
  let entry = kept[index]
  check(!entry.checks.contains { $0.status == "critical" }, "no critical node is chosen")
  if rules.mode == .tag {
    check(entry.tags.contains(rules.activeTag), "the chosen node has the active tag")
  }
  for other in list.members where other.claim == .active {
    check(other.revision <= entry.modifyIndex, "the newest registration wins")
  }
  check(
    Int(chosen.target.port) == rules.target.address(of: entry).port,
    "the port is the one from Consul")
  let isPlain = chosen.target.authority.utf8.allSatisfy {
    (0x21...0x7E).contains($0) && !"/\\@?#%\"<>".utf8.contains($0)
  }
  check(isPlain, "an authority has only permitted characters")
}

/// The selection from a response without probes.
private func selection(_ list: MemberList) -> Selection {
  let nodes = list.members.map { Node($0, health: .probesOff) }
  return Selection(nodes: nodes, published: nil)
}
