/// The file that allows the daemon a quick restart, because the next daemon will start at once. Its
/// text has one of two forms, where 1 is the format's version:
///
/// - `1 DIGEST`, with the digest of the next daemon's settings. The daemon still drains if its own
///   settings have another digest.
/// - `1 verified`, if the setup command has tested the next settings. The restart can then be
///   quick even if the settings differ.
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
