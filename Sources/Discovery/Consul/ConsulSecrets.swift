import FoundationEssentials

/// The secrets to mask in messages: the password, and the current and earlier tokens. Each is
/// listed in plain text and in its encoded forms.
struct ConsulSecrets: Equatable, Sendable {
  /// The plain and encoded forms of the password, which cannot change while the program runs.
  private let password: [String]
  /// The tokens, oldest first.
  private var tokens: [String] = []

  init(credentials: String?) {
    guard let credentials else {
      password = []
      return
    }
    // Basic authentication sends the credentials in Base64 (RFC 7617 §2).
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

  private static func forms(of secret: String) -> [String] {
    let encoded = percentEncoded(secret)
    return encoded == secret ? [secret] : [secret, encoded]
  }

  private static let tokensMax = 32
}
