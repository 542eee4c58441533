import FoundationEssentials

/// External text with every secret masked. Consul's error messages reach logs, health and errors
/// only in this form.
struct SafeText: Equatable, Sendable {
  /// As `sanitized` returns it.
  let text: String

  /// Masks before clipping, which could leave an unrecognisable part of a secret.
  init(_ raw: some Sequence<UInt8>, hiding secrets: [String]) {
    // Longest first: one secret may begin with another.
    let secrets = secrets.map(\.utf8).filter { !$0.isEmpty }.sorted { $0.count > $1.count }
    var rest = Array(raw)[...]
    var masked: [UInt8] = []
    while !rest.isEmpty, masked.count < sanitizedInputMax {
      if let secret = secrets.first(where: { rest.starts(with: $0, by: Self.matches) }) {
        masked += "[token]".utf8
        rest.removeFirst(secret.count)
      } else {
        masked.append(rest.removeFirst())
      }
    }
    text = sanitized(String(decoding: masked, as: UTF8.self))
  }

  init(_ raw: String, hiding secrets: [String]) {
    self.init(raw.utf8, hiding: secrets)
  }

  /// Ignores ASCII case: Consul accepts a UUID in either.
  private static func matches(_ left: UInt8, _ right: UInt8) -> Bool {
    left == right || (left ^ right == 0x20 && (0x61...0x7a).contains(left | 0x20))
  }
}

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
