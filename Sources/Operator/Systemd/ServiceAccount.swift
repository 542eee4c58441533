extension Host {
  /// Whether the service will next run as a non-root user outside `layout.group`, and so cannot
  /// read the key through that group. This can happen with a unit that was adapted from the Python
  /// redirector's.
  func lacksKeyGroup(_ service: SystemdUnit) -> Bool {
    // An empty `User` means root. With `DynamicUser=yes`, systemd shows the dynamic user's name
    // here.
    let user = service["User"]
    if user.isEmpty || userID(of: user) == 0 { return false }

    let primaryGroup = service.words("Group").first.flatMap(groupID(of:))
    var serviceGroups = groups(ofUser: user, primaryGroup: primaryGroup)
    // If the primary group is root's, systemd adds no groups from the user database.
    if serviceGroups.first == 0 { serviceGroups = [0] }
    serviceGroups += service.words("SupplementaryGroups").compactMap(groupID(of:))
    if let primaryGroup { serviceGroups.append(primaryGroup) }
    guard let keyGroup = groupID(of: layout.group) else { return true }
    return !serviceGroups.contains(keyGroup)
  }

  /// The directory against which the service resolves relative paths.
  func workingDirectory(of service: SystemdUnit) -> String {
    // A leading `!` marks an optional directory. If that directory is missing, systemd uses `/`.
    var directory = String(service["WorkingDirectory"].trimmingPrefix("!"))
    if directory == "~" {
      directory = homeDirectory(ofUser: service.words("User").first ?? "0") ?? ""
    }
    let isOptional = service["WorkingDirectory"].hasPrefix("!")
    return directory.isEmpty || (isOptional && !exists(directory)) ? "/" : directory
  }
}
