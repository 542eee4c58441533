import Glibc

// A file that this process cannot read often belongs to Vault or Consul. So a printed command never
// replaces another file, and never takes a group's access away.

private let serviceDirectory = "/etc/vault-redirector"

/// Why opening `path` for reading gave EACCES, and the remedy.
func permissionAdvice(for path: String) -> String {
  let identity = ProcessIdentity()
  guard let status = status(of: path) else { return closedDirectoryAdvice(for: path, identity) }
  return "it has \(ownership(status)); " + remedy(for: path, status, .read, identity)
}

/// How to close a secret to other users, without locking out a service that reads it as one of them.
package func restrictionAdvice(for path: String) -> String {
  let restriction = "chmod o= \(word(path))"
  // Root only checks the file for the service, whose user it does not know.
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

/// As chmod(1) writes it, and as the owner's, the group's and the others' bits of a mode.
private struct Permission {
  static let read = Permission(
    letters: "r", bits: 0o444,
    aclCaution: ". A new file lacks the ACL, and mode 0600 disables it, so automation must set "
      + "mode 0640 and the ACL")
  static let search = Permission(letters: "rx", bits: 0o111, aclCaution: "")

  let letters: String
  let bits: mode_t
  /// Follows the advice to grant it by an ACL.
  let aclCaution: String
}

/// Commands that give access, and what their reader must know.
private struct Grant {
  var commands: [String] = []
  var note = ""

  var text: String { "run `\(commands.joined(separator: " && "))`\(note)" }
}

/// The commands that would change something. Where there is none, the cause is not in the mode.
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
  // A hidden group may already be the service's.
  let mayBeGranted = missing & S_IRWXG == 0 && !Accounts.groups.isMapped(status.st_gid)
  return mayBeGranted ? "\(grant.text); if that does not help, \(otherCauses)" : grant.text
}

/// Gives the permission to the service's group. It has no command if the mode already does that.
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
  // A package such as Consul's gives its files back to its own user and group at each upgrade.
  let isRootsFile = status.st_uid == 0
  if !isRootsFile || (groupHasAccess && !isRootsGroup) {
    return Grant(
      commands: ["setfacl -m g:\(group):\(permission.letters) \(file)"],
      note: groupNote(identity) + "; setfacl is in the package acl" + permission.aclCaution)
  }
  return Grant(commands: ["chgrp \(group) \(file)"] + chmod, note: groupNote(identity))
}

/// The remedy is a copy in the service's directory. Opening another directory would expose its other
/// files, and ProtectHome= would still hide it.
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
    // The target is the source: install(1) removes its destination first, which is this very link.
    let command = install(target, as: path)
    return "\(cause); replace the link by a copy, which is not renewed: \(command)"
  }
  let advice = "\(cause); change the setting to a copy, which is not renewed"
  guard let copy = freeCopyPath(for: path) else { return advice }
  return "\(advice): \(install(path, as: copy))"
}

/// Such as `/etc/vault-redirector/etc-consul.d-ca.pem`; nil if no path is known to be free.
///
/// The name has the whole path, because one report may advise copies of two files called `key.pem`,
/// and because set-up may later write a `ca.pem` of its own.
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

/// Nil unless the path is a symbolic link.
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
    // systemd hides a directory by mounting one without any permission over it.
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

/// Such as `owner root, group adm, mode 640`, without what a user namespace hides.
private func ownership(_ status: stat) -> String {
  func part(_ label: String, _ id: UInt32, in accounts: Accounts) -> String {
    accounts.isMapped(id) ? "\(label) \(accounts.name(of: id) ?? "\(id)"), " : ""
  }
  return part("owner", status.st_uid, in: .users) + part("group", status.st_gid, in: .groups)
    + "mode \(String(status.st_mode & 0o777, radix: 8))"
}
