package enum MetricsFormat: Sendable {
  /// Prometheus' text format, version 0.0.4.
  case prometheus
  /// OpenMetrics 1.0.
  case openMetrics

  /// Chooses OpenMetrics if the client weights it at least as high as plain text (RFC 9110
  /// §12.5.1). A client that accepts everything gets Prometheus' format.
  ///
  /// - Parameter accept: the value of the `Accept` field; empty if there is none.
  package init(accept: String) {
    var weights: [String: Double] = [:]
    for range in accept.lowercased().split(separator: ",") {
      let parts = range.split(separator: ";").map { $0.filter { $0 != " " && $0 != "\t" } }
      guard let type = parts.first else { continue }
      let weight = parts.dropFirst().first { $0.hasPrefix("q=") }?.dropFirst(2)
      let quality = Double(weight ?? "1") ?? 0
      weights[type] = max(weights[type, default: 0], quality)
    }
    let wanted = weights["application/openmetrics-text"] ?? 0
    self = wanted > 0 && wanted >= weights["text/plain"] ?? 0 ? .openMetrics : .prometheus
  }

  package var contentType: StaticString {
    switch self {
    case .prometheus: "text/plain; version=0.0.4"
    case .openMetrics: "application/openmetrics-text; version=1.0.0; charset=utf-8"
    }
  }

  func text(of families: [MetricFamily]) -> [UInt8] {
    var text = ""
    let others = Set(families.filter { $0.kind != .counter }.map(\.name))
    for family in families {
      let name = family.name.hasPrefix("process_") ? family.name : "vault_redirector_" + family.name
      let collides = others.contains(String(family.name.dropLast(Self.total.count)))
      text += header(of: family, named: name, collides: collides)
      for sample in family.samples {
        text += name + sample.suffix
        if !sample.labels.isEmpty {
          text += "{" + sample.labels.map(label).joined(separator: ",") + "}"
        }
        text += " \(rendered(sample.value))\n"
      }
    }
    if self == .openMetrics { text += "# EOF\n" }
    return Array(text.utf8)
  }

  private static let total = "_total"

  /// - Parameter collides: whether a counter's name without `_total` is another family's name.
  private func header(of family: MetricFamily, named name: String, collides: Bool) -> String {
    guard self == .openMetrics else {
      return "# HELP \(name) \(escaped(family.help))\n# TYPE \(name) \(family.kind.rawValue)\n"
    }
    // OpenMetrics drops `_total` from a counter's family name. If another family has that shorter
    // name, keep `_total`, and declare the type as `unknown` instead of `counter`. Renaming the
    // counter would give it different names in the two formats.
    if family.kind == .counter, collides {
      return "# TYPE \(name) unknown\n# HELP \(name) \(escaped(family.help, quote: true))\n"
    }
    let name = family.kind == .counter ? String(name.dropLast(Self.total.count)) : name
    let unit = ["seconds", "bytes", "ratio"].first { name.hasSuffix("_" + $0) }
    return "# TYPE \(name) \(family.kind.rawValue)\n"
      + (unit.map { "# UNIT \(name) \($0)\n" } ?? "")
      + "# HELP \(name) \(escaped(family.help, quote: true))\n"
  }

  private func label(_ name: String, _ value: String) -> String {
    // OpenMetrics requires the bounds of a histogram to have a fraction.
    let isWhole = name == "le" && self == .openMetrics && value.utf8.allSatisfy { $0 >= 0x30 }
    return "\(name)=\"\(escaped(value, quote: true))\(isWhole ? ".0" : "")\""
  }
}

/// Writes whole numbers without a fraction, as other exporters do.
func rendered(_ value: Double) -> String {
  if let whole = Int64(exactly: value) { return "\(whole)" }
  return "\(value)"
}

/// Escapes backslashes and newlines in a help text or a label's value, and with `quote` also double
/// quotes.
private func escaped(_ text: String, quote: Bool = false) -> String {
  var result = ""
  for character in text.unicodeScalars {
    switch character {
    case "\\": result += "\\\\"
    case "\n": result += "\\n"
    case "\"" where quote: result += "\\\""
    default: result.unicodeScalars.append(character)
    }
  }
  return result
}
