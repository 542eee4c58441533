import Sys

/// Parses the text of an `EnvironmentFile=`, with the quoting rules of systemd.exec(5).
func environmentVariables(in text: String) -> [String: String] {
  var variables: [String: String] = [:]
  var rest = text.unicodeScalars[...]
  while !rest.isEmpty {
    let head = rest.prefix { $0 != "=" && !$0.isLineEnd }
    let name = trimmed(String(head))
    rest.removeFirst(head.count)
    if rest.first == "=", !name.hasPrefix("#"), !name.hasPrefix(";") {
      rest.removeFirst()
      variables[name] = removeValue(from: &rest)
    }
    rest = rest.drop { !$0.isLineEnd }.dropFirst()
  }
  return variables
}

/// Removes one value from the start of `rest`, and returns it unquoted. A quoted part may span
/// lines. After the first unquoted character, quotes are ordinary characters.
private func removeValue(from rest: inout Substring.UnicodeScalarView) -> String {
  var value = ""
  rest = rest.drop(while: \.isBlank)
  while let quote = rest.first, quote == "'" || quote == "\"" {
    rest.removeFirst()
    while let scalar = rest.popFirst(), scalar != quote {
      guard scalar == "\\", quote == "\"", let next = rest.popFirst() else {
        value.unicodeScalars.append(scalar)
        continue
      }
      if next == "\n" { continue }
      if !"\"\\`$".unicodeScalars.contains(next) { value += "\\" }
      value.unicodeScalars.append(next)
    }
    rest = rest.drop(while: \.isBlank)
  }
  var unquoted = ""
  while let scalar = rest.first, !scalar.isLineEnd {
    rest.removeFirst()
    guard let literal = scalar == "\\" ? rest.popFirst() : scalar, !literal.isLineEnd else {
      continue
    }
    unquoted.unicodeScalars.append(literal)
  }
  return value + trimmed(unquoted)
}

/// Splits text at white space that is neither quoted nor escaped. systemd splits `$OPTIONS` this
/// way, and `systemctl show` prints `Environment=` in this form.
func systemdWords(in text: String) -> [String] {
  var words: [String] = []
  var word: String?
  var quote: Unicode.Scalar?
  var rest = text.unicodeScalars[...]
  while let scalar = rest.popFirst() {
    if quote == nil, scalar.isBlank || scalar.isLineEnd {
      if let word { words.append(word) }
      word = nil
      continue
    }
    word = word ?? ""
    if scalar == quote {
      quote = nil
    } else if quote == nil, scalar == "'" || scalar == "\"" {
      quote = scalar
    } else if let literal = scalar == "\\" ? rest.popFirst() : scalar {
      word?.unicodeScalars.append(literal)
    }
  }
  if let word { words.append(word) }
  return words
}

extension Unicode.Scalar {
  fileprivate var isBlank: Bool { self == " " || self == "\t" }
  fileprivate var isLineEnd: Bool { self == "\n" || self == "\r" }
}
