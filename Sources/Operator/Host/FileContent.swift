import Sys

/// The bytes of a file to be written, and who may read it.
struct FileContent: Equatable {
  enum Access: Equatable {
    /// `everyone` is mode 644, and `root` is mode 600.
    case everyone, root
    /// Mode 640 with `Layout.group`. The file inherits its directory's default ACL, which some
    /// services need in order to read it.
    case service
    /// Like `service`, but without the directory's ACL, for backups. A symbolic link's backup
    /// contains the linked file's bytes, so inheriting the ACL could expose those bytes to new
    /// users.
    case keyGroupOnly
    /// Exactly these permissions. The directory's default ACL is not inherited.
    case exactly(Permissions)
  }

  let bytes: [UInt8]
  let access: Access
}

/// A file as it was read. The bytes and the permissions come from one file descriptor, because
/// another user could replace the file between two opens.
struct ExistingFile {
  let bytes: [UInt8]
  /// Nil if the path is a symbolic link. The linked file may have a lax mode that is safe only
  /// because its directory is private. A copy in another directory must not get that mode.
  let permissions: Permissions?
}

/// A file's owner, group, mode and ACL. With its directories, these decide who may read the file.
struct Permissions: Equatable {
  let owner: UInt32
  let group: UInt32
  let mode: UInt32
  var acl: ACL?

  /// Whether the file is root's, with mode 600. `Recovery` trusts any journal with these
  /// permissions. So never give them to a file whose bytes another user supplied: that user could
  /// rename the file, and have it trusted as a journal.
  var isRootsPrivate: Bool { owner == 0 && mode == 0o600 }

  /// These permissions without the ACL, and without any access for other users.
  var ownerAndGroupOnly: Permissions {
    let groupBits = (acl?.owningGroupPermissions ?? 0o7) << 3
    return Permissions(owner: owner, group: group, mode: mode & (0o700 | groupBits))
  }

  var ownerOnly: Permissions { Permissions(owner: owner, group: group, mode: mode & 0o700) }
}
