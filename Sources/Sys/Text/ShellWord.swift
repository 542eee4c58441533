/// Whether `text` has only characters that are not special to a shell or to systemd.
package func isPlainWord(_ text: String) -> Bool {
  // Check scalars, not `Character`s: a quote can combine with its neighbour into one `Character`
  // that counts as a letter or number.
  text.unicodeScalars.allSatisfy { scalar in
    scalar.properties.isAlphabetic || "0123456789_-+=@:,./".unicodeScalars.contains(scalar)
  }
}

/// Quotes `text` as one word of a shell command. It escapes without backslashes, because `systemctl
/// status` drops them when it shows a message.
package func shellWord(_ text: String) -> String {
  if !text.isEmpty, isPlainWord(text) { return text }
  return "'" + text.unicodeScalars.map { $0 == "'" ? #"'"'"'"# : String($0) }.joined() + "'"
}

/// Splits a line into words, which undoes `shellWord`. As in a shell, quotes keep white space in a
/// word and `#` begins a comment. No other character is special. Nil if a quote is not closed.
package func shellWords(in line: some StringProtocol) -> [String]? {
  var words: [String] = []
  var word: String?
  var quote: Unicode.Scalar?
  for scalar in line.unicodeScalars {
    if let open = quote {
      if scalar == open { quote = nil } else { word?.unicodeScalars.append(scalar) }
    } else if scalar == "\"" || scalar == "'" {
      quote = scalar
      word = word ?? ""
    } else if scalar.properties.isWhitespace {
      if let word { words.append(word) }
      word = nil
    } else if scalar == "#", word == nil {
      break
    } else {
      word = word ?? ""
      word?.unicodeScalars.append(scalar)
    }
  }
  if let word { words.append(word) }
  return quote == nil ? words : nil
}
