import Glibc
import Sys

/// Looks up users and groups through the C library, which also covers directory services such as
/// LDAP. `Host` documents the functions.
///
/// getpwnam(3) and its relatives return null or static storage, which no other thread uses. Each
/// result is copied before the next call.
enum UserDatabase {
  /// The kernel's `NGROUPS_MAX`.
  private static let groupsMax = 65_536

  private struct User {
    let name: String
    let id: uid_t
    let group: gid_t
    let home: String
  }

  static func userID(of user: String) -> uid_t? { uid_t(user) ?? entry(of: user)?.id }

  static func groupID(of group: String) -> gid_t? {
    unsafe gid_t(group) ?? Sys.groupID(of: group) ?? getgrnam(group)?.pointee.gr_gid
  }

  static func homeDirectory(ofUser user: String) -> String? { entry(of: user)?.home }

  static func groups(ofUser user: String, primaryGroup: gid_t?) -> [gid_t] {
    guard let entry = entry(of: user) else { return [] }
    var groups = [gid_t](repeating: 0, count: groupsMax)
    var count = Int32(groups.count)
    // getgrouplist(3) writes at most `count` IDs, and then sets `count` to the number of groups.
    unsafe getgrouplist(entry.name, primaryGroup ?? entry.group, &groups, &count)
    return Array(groups.prefix(Int(count)))
  }

  private static func entry(of user: String) -> User? {
    let found = if let id = uid_t(user) { unsafe getpwuid(id) } else { unsafe getpwnam(user) }
    guard let entry = unsafe found?.pointee else { return nil }
    return unsafe User(
      name: String(cString: entry.pw_name), id: entry.pw_uid, group: entry.pw_gid,
      home: entry.pw_dir.map { unsafe String(cString: $0) } ?? "/")
  }
}
