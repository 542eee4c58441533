import TestSupport

/// The files of `SyncHistory`. Certificates take long to issue, so all histories share them.
struct SyncMaterial {
  /// The text of each file; nil for one that is missing.
  typealias Content = [String?]

  /// What decides whether one certificate can replace another.
  struct Traits {
    let names: Set<String>
    /// The text of each root that verifies it.
    let roots: Set<String>
  }

  /// The certificates with one type of key.
  struct Pairs {
    /// Each can replace any other.
    let ordinary: [Content]
    /// From another CA, for another name, or without some names.
    let doubtful: [Content]
    /// It is not valid yet, so clients reject it. No event forces it.
    let rejected: Content
    /// No event uses it, and it is newer than every usable one.
    let fresh: Content
    /// By the chain's text.
    fileprivate var traits: [String?: Traits] = [:]

    var usable: [Content] { ordinary + doubtful }
    /// The last has the key of another certificate.
    var all: [Content] { usable + [rejected, [ordinary[1][0], ordinary[0][1]]] }

    fileprivate init(
      key: [String], old: Authority, oldRoots: Set<String>, new: Authority
    ) throws {
      var traits: [String?: Traits] = [:]
      func issue(
        for names: [String] = ["DNS:localhost", "IP:127.0.0.1"], isFromNewCA: Bool = false,
        from start: String?
      ) throws -> Content {
        let pair = try (isFromNewCA ? new : old).issue(
          String(names[0].dropFirst(4)), key: key,
          extensions: "subjectAltName=\(names.joined(separator: ","))", from: start)
        let content: Content = try [pair.certificate, pair.key].map(Scratch.read)
        let roots = isFromNewCA ? [try Scratch.read(new.pair.certificate)] : oldRoots
        traits[content[0]] = Traits(names: Set(names), roots: roots)
        return content
      }
      ordinary = try (1...3).map { try issue(from: "202\($0)0101000000Z") }
      let later = "20240101000000Z"
      doubtful = try [
        issue(isFromNewCA: true, from: later), issue(for: ["DNS:mail"], from: later),
        issue(for: ["DNS:localhost"], from: later),
      ]
      rejected = try issue(from: Authority.date(inDays: 2))
      fresh = try issue(from: nil)
      self.traits = traits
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
    let renewals = try [Authority("old", existingKey: old.pair.key), Authority("old")]
    let roots = try ([old, new] + renewals).map { try Scratch.read($0.pair.certificate) }
    extended = [roots[0], roots[2]]
    namesakes = extended.union([roots[3]])
    let others = [
      roots[0] + roots[1], roots[2] + (try Scratch.read(old.pair.key)), "no certificate",
    ]
    authorities = (roots + others).map { [$0] }
    ecdsa = try Pairs(key: Authority.p256, old: old, oldRoots: extended, new: new)
    rsa = try Pairs(key: ["rsa:2048"], old: old, oldRoots: extended, new: new)
  }

  /// Nil for a chain that is missing or cut short.
  func traits(of pair: Content) -> Traits? { ecdsa.traits[pair[0]] ?? rsa.traits[pair[0]] }
}
