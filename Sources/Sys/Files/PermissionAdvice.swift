import Glibc

/// Why opening `path` for reading gave EACCES, and the command that fixes it.
func permissionAdvice(for path: String) -> String {
  let identity = ProcessIdentity()
  let group = identity.readerGroup
  let note = identity.hasHiddenGroups ? " (with the unit's SupplementaryGroups=)" : ""
  let file = shellWord(redacted(path))
  guard let status = status(of: path) else {
    // Opening the directory would expose its other files, and ProtectHome= would still hide it.
    return "\(closedDirectory(above: path)); use a copy: "
      + "`install -g \(group) -m 640 \(file) /etc/vault-redirector/`\(note)"
  }
  let cause = "it has \(ownership(status))"
  if status.st_mode & 0o444 == 0o444 {
    return "\(cause), which allows it: check its ACL, and SELinux or AppArmor"
  }
  if status.st_uid == geteuid() { return "\(cause); run `chmod u+r \(file)`" }
  return "\(cause); run `chgrp \(group) \(file) && chmod g+r \(file)`\(note)"
}

private func closedDirectory(above path: String) -> String {
  for slash in path.indices.dropFirst() where path[slash] == "/" {
    let directory = String(path[..<slash])
    // access(2) only reads the string.
    guard unsafe access(directory, X_OK) != 0, let status = status(of: directory) else { continue }
    // systemd hides a directory by mounting one without any permission over it.
    return status.st_mode & 0o777 == 0
      ? "\(shellWord(redacted(directory))) is closed to everybody, as by a unit's ProtectHome="
      : "\(shellWord(redacted(directory))) has \(ownership(status))"
  }
  return "it leads into a directory that this user cannot enter"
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
