import Sys

/// A file to be written.
struct FileContent: Equatable {
  enum Access: Equatable {
    case everyone, root
    /// The key's group with mode 640, and the directory's default ACL, by which some services read.
    case service
    /// The same without that ACL. This is for a copy of bytes that may have come through a link, and
    /// that the ACL's users could not read there.
    case keyGroupOnly
    /// It inherits no ACL either.
    case exactly(Permissions)
  }

  let bytes: [UInt8]
  let access: Access
}

/// The bytes and the permissions come from one opening, because a renewal's user can swap the file.
struct ExistingFile {
  let bytes: [UInt8]
  /// Nil for a symbolic link. A closed directory may protect its target, whose own permissions then do
  /// not say who may read it.
  let permissions: Permissions?
}

/// All that decides who may read a file in its directory.
struct Permissions: Equatable {
  let owner: UInt32
  let group: UInt32
  let mode: UInt32
  var acl: ACL?

  /// Root trusts a journal with these, and a renewal's user can rename any file to the journal.
  var isRootsPrivate: Bool { owner == 0 && mode == 0o600 }

  /// Without the permissions for others, and without the ACL.
  var ownerAndGroupOnly: Permissions {
    let groupBits = (acl?.owningGroupPermissions ?? 0o7) << 3
    return Permissions(owner: owner, group: group, mode: mode & (0o700 | groupBits))
  }

  var ownerOnly: Permissions { Permissions(owner: owner, group: group, mode: mode & 0o700) }
}
