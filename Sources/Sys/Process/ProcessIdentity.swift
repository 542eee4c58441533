import Glibc

/// The users or the groups of this host, as this process sees them.
///
/// Names come only from /etc/passwd and /etc/group, because NSS may load libraries or use the
/// network.
struct Accounts {
  static var users: Accounts { Accounts(names: "/etc/passwd", map: "/proc/self/uid_map") }
  static var groups: Accounts { Accounts(names: "/etc/group", map: "/proc/self/gid_map") }

  private let entries: [[Substring]]
  private let ranges: [[Int]]?

  private init(names: String, map: String) {
    func lines(_ path: String) -> [Substring]? {
      // Pass `advises: false`. Advice on a permission error reads these same files, and would
      // recurse.
      (try? FileContents(path: path, bytesMax: 1 << 20, advises: false))?.text.split(
        separator: "\n")
    }
    entries = (lines(names) ?? [])
      .map { $0.split(separator: ":", omittingEmptySubsequences: false) }.filter { $0.count > 2 }
    ranges = lines(map)?.map { $0.split(separator: " ").compactMap { Int($0) } }
  }

  func name(of id: UInt32) -> String? { entries.first { $0[2] == "\(id)" }.map { String($0[0]) } }
  func id(of name: String) -> UInt32? { entries.first { $0[0] == name }.flatMap { UInt32($0[2]) } }

  /// Whether the user namespace maps this ID. An unmapped ID, as with PrivateUsers=, is *hidden*:
  /// it appears as `nobody`.
  func isMapped(_ id: UInt32) -> Bool {
    guard let ranges else { return true }
    return ranges.contains { fields in
      guard fields.count == 3 else { return false }
      let first = fields[0]
      let count = fields[2]
      return (first..<first + count).contains(Int(id))
    }
  }
}

/// The effective user and groups.
struct ProcessIdentity: CustomStringConvertible {
  /// The groups that the packaged unit names in `SupplementaryGroups=`: the first in the RPM, and
  /// the second elsewhere.
  private static let packagedGroups = ["vault-redirector-keys", "ssl-cert"]

  private let groups = Accounts.groups
  private let groupIDs: [gid_t]

  init() {
    var ids = [gid_t](repeating: 0, count: 64)
    // getgroups(2) writes at most `ids.count` IDs, and fails if there are more groups.
    let count = unsafe getgroups(Int32(ids.count), &ids)
    groupIDs = [getegid()] + ids.prefix(max(0, Int(count))).filter { $0 != getegid() }
  }

  var hasHiddenGroups: Bool { !groupIDs.allSatisfy(groups.isMapped) }

  /// The group that should own a file so that this process can read it. This is a guess if a user
  /// namespace hides some of the process's groups.
  var readerGroup: String {
    let packaged = Self.packagedGroups.first { name in
      guard let id = groups.id(of: name) else { return false }
      return hasHiddenGroups || groupIDs.contains(id)
    }
    if let packaged { return packaged }
    if hasHiddenGroups { return "GROUP" }
    // Prefer a group that is in /etc/group. With DynamicUser=, the user's own group is not listed
    // there, and its ID can change. A file given to the old ID would become unreadable again.
    return groupIDs.compactMap(groups.name).first ?? "\(getegid())"
  }

  /// The identity as id(1) prints it: `uid=999(vault) groups=998(vault),4(adm)`. The groups are
  /// left out if a user namespace hides any of them.
  var description: String {
    func named(_ id: UInt32, in accounts: Accounts) -> String {
      "\(id)" + (accounts.name(of: id).map { "(\($0))" } ?? "")
    }
    let user = "uid=\(named(geteuid(), in: .users))"
    if hasHiddenGroups { return user }
    return "\(user) groups=" + groupIDs.map { named($0, in: groups) }.joined(separator: ",")
  }
}
