/// Whether neither a shell nor systemd gives any character of it a meaning.
package func isPlainWord(_ text: String) -> Bool {
  // By scalar: a quote can be a part of a `Character` that counts as a letter or a number.
  text.unicodeScalars.allSatisfy { scalar in
    scalar.properties.isAlphabetic || "0123456789_-+=@:,./".unicodeScalars.contains(scalar)
  }
}

/// `text` as one word of a shell command. It adds no backslash, which `systemctl status` would drop.
package func shellWord(_ text: String) -> String {
  if !text.isEmpty, isPlainWord(text) { return text }
  return "'" + text.unicodeScalars.map { $0 == "'" ? #"'"'"'"# : String($0) }.joined() + "'"
}
