package import Redirect
package import Sys
package import Telemetry

/// The result of asking once, for `--print-target`: every node, which one is chosen, and why.
package struct NodeTable: Equatable, Sendable {
  /// One node.
  package struct Row: Equatable, Sendable {
    /// Consul's node name, or the probed URL.
    package let name: String
    /// `host:port`, or `-` if there is no usable address.
    package let address: String
    /// The node's role by Consul's tags and checks, by its own answer, or both.
    package let role: String
    /// How many of Consul's checks pass, or the names of those that do not.
    package let checks: String
    /// Why the node is chosen, or why not.
    package let verdict: String
    /// Whether clients would be sent to this node.
    package let isChosen: Bool
  }

  /// In the order of Consul's answer, or of `--vault-addr`.
  package let rows: [Row]
  /// Where clients would be sent, as `https://host:port`; nil if nowhere.
  package let target: String?
  /// Why there is no target; nil if there is one.
  package let reason: String?
  package let node: ActiveNode?
  package let status: DiscoveryStatus

  /// For a terminal: a table, with the target or the reason on the last line.
  package var text: String {
    let header = ["NODE", "ADDRESS", "ROLE", "CHECKS", "VERDICT"]
    let cells = rows.map { row in
      [row.name, row.address, row.role, row.checks, row.verdict].map { sanitized($0) }
    }
    let lines = [header] + cells
    let widths = header.indices.map { column in lines.map { $0[column].utf8.count }.max() ?? 0 }
    var text = ""
    for line in lines where !rows.isEmpty {
      for (cell, width) in zip(line.dropLast(), widths) {
        text += cell + String(repeating: " ", count: width + 2 - cell.utf8.count)
      }
      text += (line.last ?? "") + "\n"
    }
    if let target { return text + "target: \(target)\n" }
    return text + "no target: \(reason ?? "")\n"
  }

  /// For a program: one JSON object on one line.
  package var json: String {
    var json = JSONText()
    json.open("{")
    json.member("target", target)
    json.member("reason", reason)
    json.open("[", key: "nodes")
    for row in rows {
      json.open("{")
      json.member("name", row.name)
      json.member("address", row.address == "-" ? nil : row.address)
      json.member("role", row.role)
      json.member("checks", row.checks)
      json.member("verdict", row.verdict)
      json.member("chosen", row.isChosen)
      json.close("}")
    }
    json.close("]")
    json.close("}")
    return String(decoding: json.bytes, as: UTF8.self) + "\n"
  }
}

extension NodeTable {
  /// Asks every source once, and blocks until all have answered or failed, or `timeLimit` is over.
  package static func ask(
    _ configuration: DiscoveryConfiguration, log: Log, timeLimit: Duration = .seconds(15),
    time: TimeSource = .system
  ) -> NodeTable {
    let cell = ActiveNodeCell(status: DiscoveryStatus(source: .consul), time: time)
    let machine = DiscoveryMachine(configuration, cell: cell, log: log, metrics: DiscoveryMetrics())
    {
      Double.random(in: 0..<1)
    }
    let loop = TransferLoop()
    let lookups = Resolver(waking: loop.waker)
    let deadline = time.now().monotonic + timeLimit
    while !machine.hasAskedAll {
      let now = time.now()
      guard now.monotonic < deadline else { break }
      if machine.hasMovedNodes {
        loop.forgetConnections()
        machine.reload(now: now)
      }
      for (question, request) in machine.due(now: now) { loop.start(request, for: question) }
      for question in machine.lookupsDue(now: now) { lookups.start(question) }
      let next = min(machine.nextAt ?? deadline, deadline)
      for (question, result) in loop.turn(timeout: next - now.monotonic).finished {
        machine.take(result, to: question, now: time.now())
      }
      machine.take(lookups.takeFinished(), now: time.now())
    }
    loop.cancelAll()
    return NodeTable(machine)
  }

  /// Reads the result from `machine`.
  init(_ machine: DiscoveryMachine) {
    let selection = machine.selection
    let chosen = machine.publisher.published
    target = chosen?.target.origin
    node = chosen
    status = machine.publisher.status
    if let catalogue = machine.catalogue {
      rows = catalogue.nodes.map { Row($0, selection, chosen: chosen) }
    } else {
      rows = selection.known.map { Row($0, selection, chosen: chosen) }
    }
    guard chosen == nil else {
      reason = nil
      return
    }
    reason =
      machine.publisher.status.lastError ?? selection.forbidden.first
      ?? (rows.isEmpty ? Publisher.noInstance : "no node is active")
  }
}

extension NodeTable.Row {
  fileprivate init(_ node: RegisteredNode, _ selection: Selection, chosen: ActiveNode?) {
    let known = selection.known.first { $0.node.target == node.target }
    name = node.name
    address = node.target?.authority ?? "-"
    let isAsked = known.map { $0.opinion != .notAsked } ?? false
    role = isAsked ? "\(node.role.rawValue), says \(known?.state.name ?? "")" : node.role.rawValue
    let failing = node.checks.filter { $0.status != "passing" }
    checks =
      failing.isEmpty
      ? "\(node.checks.count) passing"
      : failing.map { "\($0.id) \($0.status)" }.joined(separator: ", ")
    isChosen = chosen != nil && chosen == node.node
    if let known {
      verdict = Self.verdict(known, selection, isChosen: isChosen)
    } else if case .barred(let refusal) = node.registration {
      verdict = "no: \(refusal.text)"
    } else {
      verdict = "no"
    }
  }

  fileprivate init(_ known: Selection.Known, _ selection: Selection, chosen: ActiveNode?) {
    name = known.node.name
    address = known.node.target.authority
    role = known.state.name
    checks = "-"
    isChosen = chosen == known.node
    verdict = Self.verdict(known, selection, isChosen: isChosen)
  }

  private static func verdict(
    _ known: Selection.Known, _ selection: Selection, isChosen: Bool
  ) -> String {
    if isChosen {
      return switch known.opinion {
      case .active, .overdue: "chosen: it says that it is active"
      case .notAsked: "chosen: the newest registration of all candidates"
      default: "chosen: it was active before"
      }
    }
    if let refusal = selection.refusal(of: known) { return "no: \(refusal.text)" }
    return switch (selection.standing(of: known), known.opinion) {
    case (.candidate, .notAsked): "no: another registration is newer"
    case (.candidate, _): "no: another node is active"
    default: "no: it has not answered"
    }
  }
}
