/// Tells the daemon that its successor will start at once, and with which settings.
///
/// The text is `1 DIGEST`, where 1 is the version and DIGEST is the digest of the next settings.
/// The daemon drains if its own settings have another digest. If the setup command has tested the
/// next settings, the text is `1 verified`, and the settings may differ.
///
/// In an upgrade, the new release writes the permit for the old daemon, so the text and the digest
/// are a stored format.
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
