import Configuration
import Glibc
import Sys
import TestSupport

@testable import Operator

/// A host whose unit has `User=front`, and lacks the key's group. The first pair is live, with a public
/// chain and a key for its owner alone.
struct OwnUnitSite {
  private static let pairs = Result {
    let authority = try Authority("kept")
    return try (0..<2).map { _ in
      let leaf = try authority.issue("localhost")
      let chain = try Scratch.join(leaf.certificate, authority.pair.certificate)
      return Authority.Pair(certificate: chain, key: leaf.key)
    }
  }

  /// Where a test can give files only to itself, only their modes tell them apart.
  static let owner = Rights.mayChown ? 4242 : geteuid()
  static let group = Rights.mayChown ? 4243 : getegid()

  let host = FakeHost()
  let first: Authority.Pair
  let second: Authority.Pair
  var directory: String { host.layout.directory }
  var chain: String { host.layout.slots[0].chain }
  var key: String { host.layout.slots[0].key }

  init() throws {
    first = try Self.pairs.get()[0]
    second = try Self.pairs.get()[1]
    host.groupIDs["front"] = 900
    host.groupIDs["tls"] = 901
    host.groupIDs["alias"] = 101
    host.users["front"] = (900, [900])
    host.users["member"] = (910, [900, 101])
    host.users["primary"] = (911, [101])
    host.users["operator"] = (912, [0, 101])
    host.users["toor"] = (0, [0])
    setUnit("User=front")
    setOptions("-c \(chain) -k \(key)")
    try place(first.certificate, at: chain, mode: 0o644)
    try place(first.key, at: key, mode: 0o400)
  }

  /// - Parameter settings: as `systemctl show` has them, with `;` between two.
  func setUnit(_ settings: String) {
    host.systemd.serviceProperties = [
      "EnvironmentFiles": ["\(host.layout.environmentFile) (ignore_errors=yes)"]
    ]
    for setting in settings.split(separator: ";") {
      let parts = setting.split(separator: "=").map(String.init)
      host.systemd.serviceProperties[parts[0]] = [parts[1]]
    }
  }

  func setOptions(_ options: String) {
    host[file: host.layout.environmentFile] = "OPTIONS=\(options)"
  }

  /// - Parameter source: nil for an empty file.
  func place(_ source: String?, at path: String, owner: UInt32 = Self.owner, mode: UInt32) throws {
    let permissions = Permissions(owner: owner, group: Self.group, mode: mode)
    let bytes = Array(try (source.map(Scratch.read) ?? "").utf8)
    try host.perform(.create(path, FileContent(bytes: bytes, access: .exactly(permissions))))
  }

  func useKeyAsCredential() {
    host[file: "\(host.layout.unitDirectory)/\(SystemdUnit.service).d/key.conf"] =
      "[Service]\nLoadCredential=key:\(key)"
    setOptions("-c \(chain) -k cred:key")
  }

  /// The second pair in one file, which is given twice.
  var secondInOneFile: Authority.Pair {
    get throws {
      let both = try Scratch.join(second.certificate, second.key)
      return .init(certificate: both, key: both)
    }
  }
}
