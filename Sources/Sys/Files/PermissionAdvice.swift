import Glibc

private let serviceDirectory = "/etc/vault-redirector"

/// Why opening `path` for reading gave EACCES, and the command that fixes it.
func permissionAdvice(for path: String) -> String {
  let identity = ProcessIdentity()
  let group = identity.readerGroup
  let note = identity.hasHiddenGroups ? " (with the unit's SupplementaryGroups=)" : ""
  let file = shellWord(redacted(path))
  guard let status = status(of: path) else {
    return closedDirectoryAdvice(for: path, group: group) + note
  }
  let cause = "it has \(ownership(status))"
  if status.st_mode & 0o444 == 0o444 {
    return "\(cause), which allows it: check its ACL, and SELinux or AppArmor"
  }
  if status.st_uid == geteuid() { return "\(cause); run `chmod u+r \(file)`" }
  return "\(cause); run `chgrp \(group) \(file) && chmod g+r \(file)`\(note)"
}

/// The remedy is a copy in the service's directory. Opening another directory would expose its other
/// files, and ProtectHome= would still hide it.
private func closedDirectoryAdvice(for path: String, group: String) -> String {
  func word(_ path: String) -> String { shellWord(redacted(path)) }
  let target = linkTarget(of: path)
  let closed = closedDirectory(above: target ?? path)
  let cause = closed?.cause ?? "it leads into a directory that this user cannot enter"
  if closed?.path == serviceDirectory {
    let directory = word(serviceDirectory)
    return "\(cause); run `chgrp \(group) \(directory) && chmod g+rx \(directory)`"
  }
  let copy = "\(serviceDirectory)/\(path.split(separator: "/").last ?? "")"
  // The target is the source: install(1) removes its destination first, which may be this very link.
  return "\(cause); use a copy: "
    + "`install -g \(group) -m 640 \(word(target ?? path)) \(word(copy))`"
}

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
    return (directory, "\(shellWord(redacted(directory))) \(cause)")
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
