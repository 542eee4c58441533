import Redirect
import Sys

/// The two outputs of `--print-target`.
extension NodeTable {
  /// For a terminal: a table, with the target or the reason on the last line.
  package var text: String {
    let header = ["NODE", "ADDRESS", "ROLE", "CHECKS", "VERDICT"]
    let cells = rows.map { row in
      [row.name, row.address, row.role, row.checks, row.verdict].map { sanitized($0) }
    }
    let lines = [header] + cells
    let widths = header.indices.map { column in lines.map { $0[column].count }.max() ?? 0 }
    var text = ""
    for line in lines where !rows.isEmpty {
      for (cell, width) in zip(line.dropLast(), widths) {
        text += cell + String(repeating: " ", count: width + 2 - cell.count)
      }
      text += (line.last ?? "") + "\n"
    }
    if let target { return text + "target: \(target)\n" }
    return text + "no target: \(reason ?? "")\n"
  }

  /// For a program: one JSON object on one line.
  package var json: String {
    let json = JSONText { json in
      json.list("nodes", rows) { json, row in
        json.member("address", row.address == "-" ? nil : row.address)
        json.member("checks", row.checks)
        json.member("chosen", row.isChosen)
        json.member("name", row.name)
        json.member("role", row.role)
        json.member("verdict", row.verdict)
      }
      json.member("reason", reason)
      json.member("target", target)
    }
    return String(decoding: json.bytes, as: UTF8.self) + "\n"
  }
}
