extension Host {
  /// Whether the service's next start is neither root nor in the key's group, as with a unit that was
  /// adapted from 0.2.0's.
  func lacksKeyGroup(_ service: SystemdUnit) -> Bool {
    // With `DynamicUser=yes`, systemd shows the name that it derives from the unit's.
    let user = service["User"]
    if user.isEmpty || userID(of: user) == 0 { return false }

    let primaryGroup = service.words("Group").first.flatMap(groupID(of:))
    var serviceGroups = groups(ofUser: user, primaryGroup: primaryGroup)
    // systemd does not ask the user database if the primary group is root's.
    if serviceGroups.first == 0 { serviceGroups = [0] }
    serviceGroups += service.words("SupplementaryGroups").compactMap(groupID(of:))
    if let primaryGroup { serviceGroups.append(primaryGroup) }
    guard let keyGroup = groupID(of: layout.group) else { return true }
    return !serviceGroups.contains(keyGroup)
  }

  /// Where the service's relative paths begin.
  func workingDirectory(of service: SystemdUnit) -> String {
    // systemd shows `!` before a directory that may be missing, and then stays in the root.
    var directory = String(service["WorkingDirectory"].trimmingPrefix("!"))
    if directory == "~" {
      directory = homeDirectory(ofUser: service.words("User").first ?? "0") ?? ""
    }
    let isOptional = service["WorkingDirectory"].hasPrefix("!")
    return directory.isEmpty || (isOptional && !exists(directory)) ? "/" : directory
  }
}
