import Glibc
import Sys

/// What the tests may do on this machine, found by trying it: root in a container may lack a right.
/// Only a refusal means that a right is missing. Any other error, such as a missing program, fails.
package enum Rights {
  /// EINVAL: the user namespace has no such ID.
  private static let refusals = [EPERM, EINVAL]

  package static let mayChown: Bool = {
    let path = Scratch.file("chown")
    // Both calls only read the string.
    if unsafe mkdir(path, 0o700) == 0, unsafe chown(path, 4242, 4243) == 0 { return true }
    let code = errno
    precondition(refusals.contains(code), "cannot try chown(2) on \(path): errno \(code)")
    return false
  }()

  package static var maySwitchUser: Bool {
    get throws {
      try isPermitted(["setpriv", "--reuid", "4242", "--regid", "4243", "--clear-groups", "true"])
    }
  }

  /// Runs a command. An exit status does not tell a refusal from another error, but the text does,
  /// since a `Subprocess` has no locale.
  package static func isPermitted(_ command: [String]) throws -> Bool {
    let (status, output) = try Subprocess(command).wait()
    if status == 0 { return true }
    if refusals.contains(where: { output.contains(SystemError.text(of: $0)) }) { return false }
    throw Subprocess.Failed(description: "\(command[0]): exit \(status)\n\(output)")
  }
}
