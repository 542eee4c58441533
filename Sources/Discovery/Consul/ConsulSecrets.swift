import FoundationEssentials

/// The texts that must never be shown: the password, and the current and earlier tokens, in plain
/// and as sent.
struct ConsulSecrets: Equatable, Sendable {
  /// The forms of the password. It is the same for as long as the program runs, so they are never
  /// dropped.
  private let password: [String]
  /// The newest one last.
  private var tokens: [String] = []

  init(credentials: String?) {
    guard let credentials else {
      password = []
      return
    }
    // As sent in the header field (RFC 7617 §2).
    let sent = Data(credentials.utf8).base64EncodedString()
    let plain = String(credentials.drop { $0 != ":" }.dropFirst())
    password = Self.forms(of: plain) + Self.forms(of: sent)
  }

  var texts: [String] { password + tokens.flatMap(Self.forms) }

  /// Adds a token. Earlier ones stay masked, but only the newest `tokensMax` are kept.
  mutating func add(_ token: String?) {
    guard let token else { return }
    tokens.removeAll { $0 == token }
    tokens.append(token)
    if tokens.count > Self.tokensMax { tokens.removeFirst() }
  }

  /// The secret itself, and its form in a URL.
  private static func forms(of secret: String) -> [String] {
    let encoded = percentEncoded(secret)
    return encoded == secret ? [secret] : [secret, encoded]
  }

  private static let tokensMax = 32
}
