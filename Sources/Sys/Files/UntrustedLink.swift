/// A symbolic link that `LinkGuard` has rejected. Another user can have made the link, so root may
/// only read through it, and only with the rights of the service's group. The `String` in a `Cause`
/// is that group's name.
package struct UntrustedLink: Equatable, Sendable, CustomStringConvertible {
  enum Cause: Equatable, Sendable {
    /// Root would write in the directory that the link leads to.
    case forChange
    /// The service's group may not read the link's target, or enter a directory on the way.
    case deniedToGroup(String)
    /// Root could not drop its rights to those of the service's group, or openat2(2) is
    /// unavailable. So the link was not tried.
    case cannotActAsGroup(String, errno: Int32)
    /// Any other error, such as a loop of links.
    case failedAsGroup(String, errno: Int32)
  }

  let path: String
  /// The link is in or below this directory, which a user other than root may write.
  let sharedDirectory: String
  let cause: Cause

  package var description: String {
    let directory = redacted(sharedDirectory)
    return "\(redacted(path)) is a symbolic link, and not only root may write \(directory): "
      + "\(reason); replace the link with what it stands for, or let only root write \(directory)"
  }

  private var reason: String {
    switch cause {
    case .forChange: "root writes through no such link"
    case .deniedToGroup(let group):
      "the group \(group) cannot read its target, or enter a directory on the way there"
    case .cannotActAsGroup(let group, let code):
      "root follows such a link only as the group \(group), which is impossible here "
        + "(\(SystemError.text(of: code))), as in a sandbox such as RestrictSUIDSGID=, without the "
        + "capabilities CAP_SETUID and CAP_SETGID, or on a kernel before 5.6"
    case .failedAsGroup(let group, let code):
      "following it as the group \(group) has failed: \(SystemError.text(of: code))"
    }
  }
}
