import Sys

/// The file, or the two files of a pair, from which set-up has made a copy. The environment file has
/// their paths.
struct Source: Equatable {
  /// The bytes of each file.
  typealias Content = [[UInt8]]

  let copied: Copied
  /// Absolute, and with their links.
  let paths: [String]
  /// In the same order.
  let copies: [String]

  /// Nil if a path is one that an installation writes: following it would never end.
  init?(_ paths: [String], of copied: Copied, _ layout: Layout) {
    let written = Copied.allCases.flatMap { $0.paths(in: layout) }.flatMap { [$0, $0 + "~"] }
    if paths.contains(where: written.contains) { return nil }
    self.copied = copied
    self.paths = paths
    copies = copied.paths(in: layout)
  }

  /// Those that these variables record, in the order in which they are followed.
  static func all(in environment: [String: String], _ layout: Layout) -> [Source] {
    Copied.allCases.compactMap { copied in
      let paths = copied.sourceVariables.map { environment[$0] ?? "" }
      return paths.allSatisfy { $0.hasPrefix("/") } ? Source(paths, of: copied, layout) : nil
    }
  }

  var variables: [EnvironmentFile.Variable] {
    var variables = zip(copied.sourceVariables, paths).map {
      EnvironmentFile.Variable(name: $0, value: $1)
    }
    variables[0].comment = "The source of \(copies.joined(separator: " and "))."
    return variables
  }

  /// For messages.
  var files: String {
    (Set(paths).count == 1 ? [paths[0]] : paths).map(redacted).joined(separator: " and ")
  }

  /// For a command in a message.
  var words: String { paths.map(Self.word).joined(separator: " ") }

  static func word(for path: String) -> String { shellWord(redacted(path)) }
}
