/// The lines that a child process writes for its parent.
enum Report {
  case begins(seed: UInt64)
  case found(seed: UInt64, step: Int, Violation)
  case ended(scripts: Int, connections: Int)

  var line: String {
    switch self {
    case .begins(let seed): return "begins\t\(seed)\n"
    case .found(let seed, let step, let violation):
      let oneLineDetail = String(violation.detail.map { $0.isNewline || $0 == "\t" ? " " : $0 })
      return "found\t\(seed)\t\(step)\t\(violation.invariant)\t\(oneLineDetail)\n"
    case .ended(let scripts, let connections): return "ended\t\(scripts)\t\(connections)\n"
    }
  }

  init?(line: some StringProtocol) {
    let words = line.split(separator: "\t", omittingEmptySubsequences: false)
    switch words.first {
    case "begins" where words.count == 2:
      self = .begins(seed: UInt64(words[1]) ?? 0)
    case "found" where words.count == 5:
      self = .found(
        seed: UInt64(words[1]) ?? 0, step: Int(words[2]) ?? 0,
        Violation(String(words[3]), String(words[4])))
    case "ended" where words.count == 3:
      self = .ended(scripts: Int(words[1]) ?? 0, connections: Int(words[2]) ?? 0)
    default: return nil
    }
  }

  func write() {
    Main.say(line)
  }
}
