/// Whether neither a shell nor systemd gives any character of it a meaning.
package func isPlainWord(_ text: String) -> Bool {
  text.allSatisfy { $0.isLetter || $0.isNumber || "_-+=@:,./".contains($0) }
}

/// `text` as one word of a shell command.
package func shellWord(_ text: String) -> String {
  if !text.isEmpty, isPlainWord(text) { return text }
  return "'" + text.unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'"
}
