import TestSupport

/// The files of `FollowingHistory`. Certificates take long to issue, so all histories share them.
struct FollowingMaterial {
  /// The text of each file; nil for one that is missing.
  typealias Content = [String?]

  /// The certificates with one type of key.
  struct Pairs {
    /// Each can replace any other.
    let ordinary: [Content]
    /// From another CA, for another name, or without some names.
    let doubtful: [Content]
    /// No event uses it, and it is the newest.
    let fresh: Content

    var usable: [Content] { ordinary + doubtful }
    /// The last has the key of another certificate.
    var all: [Content] { usable + [[ordinary[1][0], ordinary[0][1]]] }

    fileprivate init(key: [String], old: Authority, new: Authority) throws {
      func content(_ pair: Authority.Pair) throws -> Content {
        try [pair.certificate, pair.key].map(Scratch.read)
      }
      ordinary = try (1...3).map {
        try content(old.issue("localhost", key: key, from: "202\($0)0101000000Z"))
      }
      doubtful = try [
        new.issue("localhost", key: key),
        old.issue("mail", key: key, extensions: "subjectAltName=DNS:mail"),
        old.issue("localhost", key: key, extensions: "subjectAltName=DNS:localhost"),
      ].map(content)
      fresh = try content(old.issue("localhost", key: key))
    }
  }

  let ecdsa: Pairs
  let rsa: Pairs
  /// The first is that of the first set-up, and the last is unusable.
  let authorities: [Content]
  let tokens: [Content] = [["first"], ["second"]]
  /// Two roots with one name and one key, each of which has signed the other.
  let extended: Set<String>
  /// Those, and a third root of that name.
  let namesakes: Set<String>

  init() throws {
    let old = try Authority("old")
    let new = try Authority("new")
    ecdsa = try Pairs(key: Authority.p256, old: old, new: new)
    rsa = try Pairs(key: ["rsa:2048"], old: old, new: new)
    let renewals = try [Authority("old", existingKey: old.pair.key), Authority("old")]
    let roots = try ([old, new] + renewals).map { try Scratch.read($0.pair.certificate) }
    extended = [roots[0], roots[2]]
    namesakes = extended.union([roots[3]])
    let others = [
      roots[0] + roots[1], roots[2] + (try Scratch.read(old.pair.key)), "no certificate",
    ]
    authorities = (roots + others).map { [$0] }
  }
}
