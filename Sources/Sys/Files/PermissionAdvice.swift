import Glibc

// These functions word the remedies for wrong file permissions. The file often belongs to Vault or
// Consul, which must keep working. So an advised command never replaces another file, and locks out
// no group except root's.

private let serviceDirectory = "/etc/vault-redirector"

/// Why opening `path` for reading gave EACCES, and the remedy.
func permissionAdvice(for path: String) -> String {
  let identity = ProcessIdentity()
  guard let status = status(of: path) else { return closedDirectoryAdvice(for: path, identity) }
  return "it has \(ownership(status)); " + remedy(for: path, status, .read, identity)
}

/// Advice on making a secret file inaccessible to "others" (`chmod o=`), without locking out a
/// service that relies on that access.
package func restrictionAdvice(for path: String) -> String {
  let restriction = "chmod o= \(word(path))"
  // As root, give general advice. Root checks the file on the service's behalf, and does not know
  // the service's user.
  guard geteuid() != 0, let status = status(of: path) else {
    return "give the service and its other readers access through a group or an ACL, and only then "
      + "run `\(restriction)`"
  }
  let identity = ProcessIdentity()
  var grant = Grant()
  if status.st_uid != geteuid() { grant = groupGrant(for: path, status, .read, identity) }
  grant.commands.append(restriction)
  return "check that no other program depends on that mode, and \(grant.text)"
}

/// A permission, both as chmod(1) letters and as mode bits for the owner, the group and others.
private struct Permission {
  static let read = Permission(
    letters: "r", bits: 0o444,
    aclCaution: ". A new file lacks the ACL, and mode 0600 disables it, so automation must set "
      + "mode 0640 and the ACL")
  static let search = Permission(letters: "rx", bits: 0o111, aclCaution: "")

  let letters: String
  let bits: mode_t
  /// A warning to append when the advice is to use an ACL.
  let aclCaution: String
}

private struct Grant {
  var commands: [String] = []
  var note = ""

  var text: String { "run `\(commands.joined(separator: " && "))`\(note)" }
}

/// Advises the commands that give this process the permission. If the mode already gives it, this
/// lists other possible causes instead.
private func remedy(
  for path: String, _ status: stat, _ permission: Permission, _ identity: ProcessIdentity
) -> String {
  let file = word(path)
  let missing = permission.bits & ~status.st_mode
  let otherCauses =
    "check its ACL with `getfacl \(file)`, the service's groups (SupplementaryGroups=), and SELinux "
    + "or AppArmor"
  if missing == 0 { return otherCauses }
  if status.st_uid == geteuid() {
    return missing & S_IRWXU == 0 ? otherCauses : "run `chmod u+\(permission.letters) \(file)`"
  }

  let grant = groupGrant(for: path, status, permission, identity)
  if grant.commands.isEmpty { return otherCauses }
  // If a user namespace hides the file's group, the file may already belong to the service's group.
  // If the group's mode bits suffice too, `grant` may not help, so add the other causes.
  let mayBeGranted = missing & S_IRWXG == 0 && !Accounts.groups.isMapped(status.st_gid)
  return mayBeGranted ? "\(grant.text); if that does not help, \(otherCauses)" : grant.text
}

/// The commands that give the permission to the service's group; none if the file's group and mode
/// already give it.
private func groupGrant(
  for path: String, _ status: stat, _ permission: Permission, _ identity: ProcessIdentity
) -> Grant {
  let file = word(path)
  let group = identity.readerGroup
  let groups = Accounts.groups
  let isGroupVisible = groups.isMapped(status.st_gid)
  let isMissing = permission.bits & ~status.st_mode & S_IRWXG != 0
  let chmod = isMissing ? ["chmod g+\(permission.letters) \(file)"] : []
  if isGroupVisible, (groups.name(of: status.st_gid) ?? "\(status.st_gid)") == group {
    return Grant(commands: chmod)
  }

  let isRootsGroup = isGroupVisible && status.st_gid == 0
  let groupHasAccess = status.st_mode & S_IRWXG != 0
  // Advise an ACL instead of a chgrp in two cases:
  // - Root does not own the file. A package such as Consul's resets its files' owner and group at
  //   each upgrade, which would undo a chgrp.
  // - A chgrp would lock out a group other than root's.
  let isRootsFile = status.st_uid == 0
  if !isRootsFile || (groupHasAccess && !isRootsGroup) {
    return Grant(
      commands: ["setfacl -m g:\(group):\(permission.letters) \(file)"],
      note: groupNote(identity) + "; setfacl is in the package acl" + permission.aclCaution)
  }
  return Grant(commands: ["chgrp \(group) \(file)"] + chmod, note: groupNote(identity))
}

/// Advice for a file below a directory that this process cannot enter:
/// - For /etc/vault-redirector, grant access to the directory.
/// - For any other directory, copy the file to /etc/vault-redirector. Granting access would expose
///   the directory's other files, and ProtectHome= could still hide the directory.
private func closedDirectoryAdvice(for path: String, _ identity: ProcessIdentity) -> String {
  let target = linkTarget(of: path)
  let closed = closedDirectory(above: target ?? path)
  let cause = closed?.cause ?? "it leads into a directory that this user cannot enter"
  if closed?.path == serviceDirectory, let status = status(of: serviceDirectory) {
    return "\(cause); " + remedy(for: serviceDirectory, status, .search, identity)
  }

  func install(_ source: String, as destination: String) -> String {
    "`install -g \(identity.readerGroup) -m 640 \(word(source)) \(word(destination))`"
      + groupNote(identity)
  }
  let isInServiceDirectory = parentDirectory(of: path) == serviceDirectory
  if let target, isInServiceDirectory {
    // The copy will replace the link at `path`. Copy from the link's target, because install(1)
    // removes the link before it copies.
    let command = install(target, as: path)
    return "\(cause); replace the link by a copy, which is not renewed: \(command)"
  }
  let advice = "\(cause); change the setting to a copy, which is not renewed"
  guard let copy = freeCopyPath(for: path) else { return advice }
  return "\(advice): \(install(path, as: copy))"
}

/// An unused path to which the operator can copy `path`, such as
/// `/etc/vault-redirector/etc-consul.d-ca.pem`. Nil if none is known to be free, or if `path`
/// itself looks like a pasted secret.
///
/// The name contains the original's whole path, to avoid collisions: one report may advise copies
/// of two files called `key.pem`, and the setup command may later write a `ca.pem` of its own.
private func freeCopyPath(for path: String) -> String? {
  guard redacted(path) == path else { return nil }
  let name = path.split(separator: "/").filter { $0 != "." && $0 != ".." }.joined(separator: "-")
  for number in 1...100 {
    let candidate = "\(serviceDirectory)/\(name)" + (number == 1 ? "" : ".\(number)")
    var status = stat()
    // lstat(2) fills `status` if it returns 0.
    if unsafe lstat(candidate, &status) != 0 { return errno == ENOENT ? candidate : nil }
  }
  return nil
}

private func groupNote(_ identity: ProcessIdentity) -> String {
  identity.hasHiddenGroups ? " (with the unit's SupplementaryGroups=)" : ""
}

private func word(_ path: String) -> String { shellWord(redacted(path)) }

/// The path that a symbolic link points to; nil if `path` is not a link.
private func linkTarget(of path: String) -> String? {
  guard let target = symbolicLinkText(at: path) else { return nil }
  return target.hasPrefix("/") ? target : "\(parentDirectory(of: path))/\(target)"
}

/// The first directory on the way that this process cannot enter.
private func closedDirectory(above path: String) -> (path: String, cause: String)? {
  for slash in path.indices.dropFirst() where path[slash] == "/" {
    let directory = String(path[..<slash])
    // access(2) only reads the string.
    guard unsafe access(directory, X_OK) != 0, let status = status(of: directory) else { continue }
    // systemd hides a directory by mounting a directory with mode 000 over it.
    let cause =
      status.st_mode & 0o777 == 0
      ? "is closed to everybody, as by a unit's ProtectHome=" : "has \(ownership(status))"
    return (directory, "\(word(directory)) \(cause)")
  }
  return nil
}

private func status(of path: String) -> stat? {
  var status = stat()
  // stat(2) fills `status` if it returns 0.
  return unsafe stat(path, &status) == 0 ? status : nil
}

/// Text such as `owner root, group adm, mode 640`. It omits an owner or group that a user namespace
/// hides.
private func ownership(_ status: stat) -> String {
  func part(_ label: String, _ id: UInt32, in accounts: Accounts) -> String {
    accounts.isMapped(id) ? "\(label) \(accounts.name(of: id) ?? "\(id)"), " : ""
  }
  return part("owner", status.st_uid, in: .users) + part("group", status.st_gid, in: .groups)
    + "mode \(String(status.st_mode & 0o777, radix: 8))"
}
