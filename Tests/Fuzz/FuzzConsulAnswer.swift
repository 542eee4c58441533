import Redirect

@testable import Discovery

@c(LLVMFuzzerTestOneInput)
func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  // libFuzzer owns `count` bytes at `data` during this call.
  let body = unsafe Array(UnsafeBufferPointer(start: data, count: count))
  _ = LeaderAnswer.activeTime(OutboundResponse(status: 200, body: body))
  for status in [200, 429, 472, 501, 503] {
    let state = HealthState(OutboundResponse(status: status, body: body))
    check(
      state == .unexpected(status) || state.status == status, "the state keeps the answer's status")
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

private let everyRule: [SelectionRules] = [
  SelectionMode.tag, .check(id: nil), .check(id: "a"), .auto(id: nil),
].flatMap { mode in
  [TargetRule.node, .ip, .service, .wan, .lan].map {
    SelectionRules(mode: mode, target: $0, scheme: .https)
  }
}

private func checkSelection(_ entries: [ServiceEntry], _ rules: SelectionRules) {
  let catalogue = Catalogue(entries, rules: rules)
  check(catalogue.nodes.count == entries.count, "each instance is read")
  let made = selection(catalogue)
  check(
    selection(Catalogue(entries.reversed(), rules: rules)).candidates.count
      == made.candidates.count,
    "the order of the entries does not change the number of candidates")
  guard case .publish(let chosen) = made.decision else {
    check(false, "an answer leads to a decision")
    return
  }
  check(made.candidates.isEmpty == (chosen == nil), "a node is chosen if there is a candidate")
  guard let chosen,
    // A node may be registered more than once. The newest registration counts.
    let index = catalogue.nodes.indices.filter({
      catalogue.nodes[$0].node == chosen && catalogue.nodes[$0].registration == .active
    }).max(by: { catalogue.nodes[$0].modifyIndex < catalogue.nodes[$1].modifyIndex })
  else {
    check(chosen == nil, "the chosen node is registered as active")
    return
  }
  let entry = entries[index]
  check(!entry.checks.contains { $0.status == "critical" }, "no critical node is chosen")
  check(
    rules.mode != .tag || entry.tags.contains(rules.activeTag), "the chosen node has the active tag"
  )
  for other in catalogue.distinct where other.registration == .active {
    check(other.modifyIndex <= catalogue.nodes[index].modifyIndex, "the newest registration wins")
  }
  check(
    Int(chosen.target.port) == rules.target.address(of: entry).port,
    "the port is the one from Consul")
  let isPlain = chosen.target.authority.utf8.allSatisfy {
    (0x21...0x7E).contains($0) && !"/\\@?#%\"<>".utf8.contains($0)
  }
  check(isPlain, "an authority has only permitted characters")
}

/// The selection from an answer if the nodes are not asked themselves.
private func selection(_ catalogue: Catalogue) -> Selection {
  let known = catalogue.distinct.compactMap { registered in
    registered.node.map {
      Selection.Known(
        node: $0, registration: registered.registration, opinion: .notAsked,
        modifyIndex: registered.modifyIndex)
    }
  }
  return Selection(known: known, published: nil)
}
