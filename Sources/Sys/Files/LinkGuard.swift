import CLinux
import Glibc
import Synchronization

/// Keeps a user from tricking root, with a symbolic link, into opening a file that the user cannot
/// reach. It guards one directory tree, that of the service's files.
///
/// A directory is *shared* if a user other than root may write it. That user can replace any entry
/// with a link at any moment, and can rename root's own links. So below a shared directory in the
/// tree, root opens one name at a time, without following links. If a name is a link, root opens
/// the whole path again with only the rights of the service's group. The kernel then denies what
/// that group cannot read.
///
/// Known limits:
/// - Against hard links, this relies on `fs.protected_hardlinks=1`, the default of Debian and RHEL.
/// - A member of the service's group who may write the shared directory can read any file in it,
///   whatever the file's mode. The member renames the file to the installed key's name. At the next
///   key replacement, root backs the file up, and the group can normally read that backup.
package struct LinkGuard: Sendable {
  package typealias Failure = FileContents.Failure

  /// A user and group ID that owns no file, and so gives no access of its own. Debian and systemd
  /// leave this ID unused. `nobody` would not do, because it may own files.
  private static let nobodyElse: UInt32 = 65533
  private static let installed = Mutex<LinkGuard?>(nil)

  /// The top of the guarded tree. Links outside the tree, and links that only root can have made,
  /// are followed as usual.
  private let directory: String
  private let groupName: String
  private let groupID: gid_t

  /// - Parameter groupID: the service's group; nil if it does not exist. Root then follows another
  ///   user's link only to a world-readable file.
  package init(directory: String, groupName: String, groupID: UInt32?) {
    self.directory = directory
    self.groupName = groupName
    self.groupID = groupID ?? Self.nobodyElse
  }

  /// Makes this the process's guard. From now on, `FileContents` opens every path through it.
  package func install() { Self.installed.withLock { $0 = self } }

  /// Opens `path` like open(2), through the process's guard if `install` has set one.
  ///
  /// - Parameter isForChange: true if `path` is a directory in which root will write. A link that
  ///   another user can have made is then rejected, even if the service's group can read its
  ///   target.
  package static func open(_ path: String, flags: Int32, isForChange: Bool = false) throws(Failure)
    -> FileDescriptor
  {
    guard let installed = installed.withLock({ $0 }) else { return try openPlainly(path, flags) }
    return try installed.open(path, flags: flags, isForChange: isForChange)
  }

  func open(_ path: String, flags: Int32, isForChange: Bool) throws(Failure) -> FileDescriptor {
    let followsLastLink = flags & O_NOFOLLOW == 0
    guard let shared = try firstSharedDirectory(on: path, followsLastLink: followsLastLink) else {
      return try Self.openPlainly(path, flags)
    }
    let directoryFlags = O_RDONLY | O_DIRECTORY | O_CLOEXEC
    var file = try Self.openPlainly(shared.path, shared.rest.isEmpty ? flags : directoryFlags)
    var reached = shared.path
    for (index, name) in shared.rest.enumerated() {
      reached += "/" + name
      let isLast = index == shared.rest.count - 1
      // openat(2) only reads the string.
      let next = unsafe openat(file.rawValue, name, (isLast ? flags : directoryFlags) | O_NOFOLLOW)
      let code = errno
      if next >= 0 {
        file = FileDescriptor(owning: next)
        continue
      }
      guard Self.status(of: reached)?.isLink == true else { throw .unreadable(code) }
      if isForChange {
        let link = UntrustedLink(path: reached, sharedDirectory: shared.path, cause: .forChange)
        throw .untrustedLink(link)
      }
      return try openAsGroup(path, flags, through: reached, below: shared.path)
    }
    return file
  }

  private static func openPlainly(_ path: String, _ flags: Int32) throws(Failure) -> FileDescriptor
  {
    do {
      // open(2) only reads the string.
      return FileDescriptor(owning: try systemCall("open") { unsafe Glibc.open(path, flags) })
    } catch {
      throw .unreadable(error.code)
    }
  }

  private func openAsGroup(
    _ path: String, _ flags: Int32, through link: String, below sharedDirectory: String
  ) throws(Failure) -> FileDescriptor {
    // The function only reads the string, and has done so when it returns.
    let result = unsafe clinux_open_as(Self.nobodyElse, groupID, path, flags)
    // The call above changed a thread's user, which resets the process's dumpable flag to
    // fs.suid_dumpable (prctl(2)). So forbid core dumps again. An error is ignored: a sandbox that
    // blocks this has already caused a warning at startup.
    try? forbidDumps()
    if result.file >= 0 { return FileDescriptor(owning: result.file) }

    let cause: UntrustedLink.Cause
    switch result.error {
    case let code where result.is_user_refused: cause = .cannotActAsGroup(groupName, errno: code)
    case ENOSYS, EPERM: cause = .cannotActAsGroup(groupName, errno: result.error)
    case EACCES: cause = .deniedToGroup(groupName)
    case ENOENT: throw .unreadable(ENOENT)
    default: cause = .failedAsGroup(groupName, errno: result.error)
    }
    throw .untrustedLink(UntrustedLink(path: link, sharedDirectory: sharedDirectory, cause: cause))
  }

  /// Finds the first directory on `path` that is in the guarded tree and that a user other than
  /// root may write. Returns its path and the remaining names; nil if the walk reaches no such
  /// directory. Within the guarded tree, only root can change the path up to that point.
  private func firstSharedDirectory(on path: String, followsLastLink: Bool) throws(Failure)
    -> (path: String, rest: [String])?
  {
    guard let guarded = resolvedPath(directory).flatMap(Self.status) else { return nil }
    guard let start = isAbsolute(path) ? "" : resolvedPath(".") else { throw .unreadable(ENOENT) }
    var walk = LinkWalk(start + "/" + path)
    // The directories from the root to here, without links.
    var way: [(path: String, isGuarded: Bool)] = []
    while let name = walk.next() {
      if name == ".." {
        _ = way.popLast()
        continue
      }
      let next = (way.last?.path ?? "") + "/" + name
      guard let status = Self.status(of: next) else { return nil }
      if status.isLink {
        if walk.rest.isEmpty, !followsLastLink { return nil }
        guard let target = symbolicLinkText(at: next), walk.follow(target) else { return nil }
        if isAbsolute(target) { way = [] }
        continue
      }
      let isGuarded = way.last?.isGuarded == true || status.isSameFile(as: guarded)
      if isGuarded, status.isSharedDirectory { return (next, walk.rest) }
      way.append((next, isGuarded))
    }
    return nil
  }

  private static func status(of path: String) -> stat? {
    var status = stat()
    // lstat(2) fills `status` if it returns 0.
    return unsafe lstat(path, &status) == 0 ? status : nil
  }
}

extension stat {
  fileprivate var isLink: Bool { st_mode & S_IFMT == S_IFLNK }

  /// Whether this is a directory that a user other than root may write. ACLs need no separate
  /// check: if an ACL lets a named user or group write, the mode has the group's write bit
  /// (acl(5)).
  fileprivate var isSharedDirectory: Bool {
    st_mode & S_IFMT == S_IFDIR && (st_uid != 0 || st_mode & (S_IWGRP | S_IWOTH) != 0)
  }

  fileprivate func isSameFile(as other: stat) -> Bool {
    st_dev == other.st_dev && st_ino == other.st_ino
  }
}
