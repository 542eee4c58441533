/// Says that the next process will start at once, and with which settings.
///
/// In an upgrade the next release writes the permit, so its text and digest are a versioned format.
///
/// The text is `1 DIGEST`, where 1 is the version and the digest is that of the next settings. The
/// daemon drains if its own settings have another digest. After the setup command has verified a
/// change, the text is `1 verified`.
package enum RestartPermit: Equatable {
  case verifiedBySetup
  case settings(digest: String)

  package init?(text: String) {
    let words = text.split(separator: " ")
    guard words.count == 2, words[0] == "1" else { return nil }
    self = words[1] == "verified" ? .verifiedBySetup : .settings(digest: String(words[1]))
  }

  package var text: String {
    switch self {
    case .verifiedBySetup: "1 verified"
    case .settings(let digest): "1 \(digest)"
    }
  }
}
