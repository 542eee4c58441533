extension Host {
  /// Whether the service's next start is known to be neither root nor in the key's group, as with a
  /// unit that was adapted from 0.2.0's. False if the unit cannot be queried.
  var serviceLacksKeyGroup: Bool {
    guard let service = try? unit(SystemdUnit.service) else { return false }
    // With `DynamicUser=yes`, systemd shows the name that it derives from the unit's.
    let user = service["User"]
    if user.isEmpty || userID(of: user) == 0 { return false }

    let primaryGroup = service.words("Group").first.flatMap(groupID(of:))
    var serviceGroups = groups(ofUser: user, primaryGroup: primaryGroup)
    serviceGroups += service.words("SupplementaryGroups").compactMap(groupID(of:))
    if let primaryGroup { serviceGroups.append(primaryGroup) }
    guard let keyGroup = groupID(of: layout.group) else { return true }
    return !serviceGroups.contains(keyGroup)
  }
}
