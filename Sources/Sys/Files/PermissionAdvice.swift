import Glibc

private let serviceDirectory = "/etc/vault-redirector"

/// Why opening `path` for reading gave EACCES, and the remedy.
func permissionAdvice(for path: String) -> String {
  let identity = ProcessIdentity()
  guard let status = status(of: path) else { return closedDirectoryAdvice(for: path, identity) }
  return "it has \(ownership(status)); " + remedy(for: path, status, .read, identity)
}

/// As chmod(1) writes it, and as the owner's, the group's and the others' bits of a mode.
private struct Permission {
  static let read = Permission(letters: "r", bits: 0o444)
  static let search = Permission(letters: "rx", bits: 0o111)

  let letters: String
  let bits: mode_t
}

/// The commands that would change something. Where there is none, the cause is not in the mode.
private func remedy(
  for path: String, _ status: stat, _ permission: Permission, _ identity: ProcessIdentity
) -> String {
  let file = word(path)
  let group = identity.readerGroup
  let missing = permission.bits & ~status.st_mode
  let otherCauses =
    "check its ACL with `getfacl \(file)`, the service's groups (SupplementaryGroups=), and SELinux "
    + "or AppArmor"
  if missing == 0 { return otherCauses }
  if status.st_uid == geteuid() {
    return missing & S_IRWXU == 0 ? otherCauses : "run `chmod u+\(permission.letters) \(file)`"
  }

  let chmod = missing & S_IRWXG == 0 ? [] : ["chmod g+\(permission.letters) \(file)"]
  func run(_ commands: [String]) -> String {
    commands.isEmpty ? otherCauses : "run `\(commands.joined(separator: " && "))`"
  }
  let withChgrp = run(["chgrp \(group) \(file)"] + chmod) + groupNote(identity)
  let groups = Accounts.groups
  guard groups.isMapped(status.st_gid) else {
    return
      "this process cannot see its group. If that is \(group), \(run(chmod)); if not, \(withChgrp)"
  }
  let currentGroup = groups.name(of: status.st_gid) ?? "\(status.st_gid)"
  return currentGroup == group ? run(chmod) : withChgrp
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
  let copy = "\(serviceDirectory)/\(path.split(separator: "/").last ?? "")"
  // The target is the source: install(1) removes its destination first, which may be this very link.
  let command = "install -g \(identity.readerGroup) -m 640 \(word(target ?? path)) \(word(copy))"
  return "\(cause); use a copy: `\(command)`" + groupNote(identity)
}

private func groupNote(_ identity: ProcessIdentity) -> String {
  identity.hasHiddenGroups ? " (with the unit's SupplementaryGroups=)" : ""
}

private func word(_ path: String) -> String { shellWord(redacted(path)) }

/// Nil unless the path is a symbolic link.
private func linkTarget(of path: String) -> String? {
  guard let target = symbolicLinkText(at: path) else { return nil }
  guard !target.hasPrefix("/"), let slash = path.lastIndex(of: "/") else { return target }
  return path[...slash] + target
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
