import Glibc

/// Collects who, besides root, can change where a path leads. `PathWalk` reports each directory and
/// link on the path. The result decides whether root may copy the file unattended, as in a sync.
package struct PathWriters {
  package enum Rejection: Equatable, Sendable, CustomStringConvertible {
    case everyoneMayWrite(directory: String)
    case linkOfSeveralUsers(link: String)
    /// Besides root, only `user` can have made the link, but the path ends at a file that `user`
    /// does not own.
    case linkToForeignFile(link: String, user: UInt32)

    package var description: String {
      switch self {
      case .everyoneMayWrite(let directory): "every user may write \(redacted(directory))"
      case .linkOfSeveralUsers(let link):
        "\(redacted(link)) is a symbolic link, and a group or several users may write on its path"
      case .linkToForeignFile(let link, let user):
        "\(redacted(link)) is a symbolic link that the user \(user) may replace, and it leads to a "
          + "file of another user"
      }
    }
  }

  private var owners: Set<UInt32> = []
  private var hasGroup = false
  private var publicDirectory: String?
  /// The first link on the path that a user other than root can have made.
  private var untrustedLink: String?

  init() {}

  /// Records who may write a directory on the path. ACLs need no separate check: if an ACL lets a
  /// named user or group write, the mode has the group's write bit (acl(5)).
  mutating func enter(directory: String, owner: UInt32, mode: UInt32) {
    if owner != 0 { owners.insert(owner) }
    if mode & S_IWGRP != 0 { hasGroup = true }
    if mode & S_IWOTH != 0 { publicDirectory = publicDirectory ?? directory }
  }

  mutating func follow(link: String) {
    if hasGroup || !owners.isEmpty { untrustedLink = untrustedLink ?? link }
  }

  /// Why root must not copy the file; nil if it may.
  ///
  /// A user could point a link at any key on the host, and root would copy that key. So a link that
  /// is not under root's sole control is accepted only if one user controls it, and that user
  /// already owns the file.
  func rejection(ofFileOwnedBy owner: UInt32) -> Rejection? {
    if let publicDirectory { return .everyoneMayWrite(directory: publicDirectory) }
    guard let link = untrustedLink else { return nil }
    guard let user = owners.first, owners.count == 1, !hasGroup else {
      return .linkOfSeveralUsers(link: link)
    }
    return owner == user ? nil : .linkToForeignFile(link: link, user: user)
  }
}
