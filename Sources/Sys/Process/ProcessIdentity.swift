import Glibc

/// The users or the groups of this host, as this process sees them.
///
/// Names come from the files alone: NSS may load libraries or use the network.
struct Accounts {
  static var users: Accounts { Accounts(names: "/etc/passwd", map: "/proc/self/uid_map") }
  static var groups: Accounts { Accounts(names: "/etc/group", map: "/proc/self/gid_map") }

  private let entries: [[Substring]]
  private let ranges: [[Int]]?

  private init(names: String, map: String) {
    func lines(_ path: String) -> [Substring]? {
      // Advice would read these files again.
      (try? FileContents(path: path, bytesMax: 1 << 20, advises: false))?.text.split(
        separator: "\n")
    }
    entries = (lines(names) ?? [])
      .map { $0.split(separator: ":", omittingEmptySubsequences: false) }.filter { $0.count > 2 }
    ranges = lines(map)?.map { $0.split(separator: " ").compactMap { Int($0) } }
  }

  func name(of id: UInt32) -> String? { entries.first { $0[2] == "\(id)" }.map { String($0[0]) } }
  func id(of name: String) -> UInt32? { entries.first { $0[0] == name }.flatMap { UInt32($0[2]) } }

  /// An ID that a user namespace does not map, as with PrivateUsers=, reads as `nobody`.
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
  /// `SupplementaryGroups=` in the unit of the RPM, and in the other ones.
  private static let packagedGroups = ["vault-redirector-keys", "ssl-cert"]

  private let groups = Accounts.groups
  private let groupIDs: [gid_t]

  init() {
    var ids = [gid_t](repeating: 0, count: 64)
    // getgroups(2) writes at most that many, and fails if there are more.
    let count = unsafe getgroups(Int32(ids.count), &ids)
    groupIDs = [getegid()] + ids.prefix(max(0, Int(count))).filter { $0 != getegid() }
  }

  var hasHiddenGroups: Bool { !groupIDs.allSatisfy(groups.isMapped) }

  /// The group to give a file that this process must read. It is a guess if groups are hidden.
  var readerGroup: String {
    let packaged = Self.packagedGroups.first { name in
      guard let id = groups.id(of: name) else { return false }
      return hasHiddenGroups || groupIDs.contains(id)
    }
    if let packaged { return packaged }
    if hasHiddenGroups { return "GROUP" }
    // A dynamic user's own group has no entry, and its ID can change.
    return groupIDs.compactMap(groups.name).first ?? "\(getegid())"
  }

  /// In the form of id(1): `uid=999(vault) groups=998(vault),4(adm)`. Groups are left out if some
  /// are hidden.
  var description: String {
    func named(_ id: UInt32, in accounts: Accounts) -> String {
      "\(id)" + (accounts.name(of: id).map { "(\($0))" } ?? "")
    }
    let user = "uid=\(named(geteuid(), in: .users))"
    if hasHiddenGroups { return user }
    return "\(user) groups=" + groupIDs.map { named($0, in: groups) }.joined(separator: ",")
  }
}
