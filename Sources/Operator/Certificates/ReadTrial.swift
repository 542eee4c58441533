import Configuration
import Glibc
import Sys

/// Lets a copy of the service's unit open a staged pair. Owners, modes, ACLs, capabilities and the
/// sandbox all have a part in that, so only the kernel can tell whether a restart will work.
///
/// The copy has the service's user, groups and capabilities, and most of its sandbox. It lacks the
/// mounts of `StateDirectory=` and its like, the credentials, the AppArmor profile and
/// `ExecStartPre=`, and cannot see a wrapper that changes the user. So a unit that runs `chown` on
/// the pair before its start can be denied falsely, and needs `--force`.
///
/// Where no copy can run, each file whose access changes gets a warning. Without root and without
/// D-Bus there is not even that, because the unit cannot be queried.
struct ReadTrial {
  /// It is neither root nor in the key's group.
  let service: SystemdUnit
  let installation: PairInstallation
  /// Whether a denial refuses the pair. Otherwise it is a warning.
  let isBinding: Bool
  let host: any Host

  /// In the copy: for each file, 0 or the errno of open(2).
  static func open(_ paths: [String]) -> [Int32] {
    paths.map { path in
      do throws(FileContents.Failure) {
        _ = try FileContents.open(path, followsLink: true, advises: false)
        return 0
      } catch .unreadable(let code, _) {
        return code
      } catch {
        return EIO
      }
    }
  }

  /// Call it when the installation's changes are staged.
  ///
  /// - Returns: warnings.
  /// - Throws: that the service could not read the pair.
  func run() throws(CommandError) -> [String] {
    if installation.pathsToTry.isEmpty { return [] }
    let denied: [String]?
    do { denied = try deniedPaths() } catch {
      // A unit that cannot start must not let the certificate of its running process expire.
      return ["cannot try the files as the service: \(error)"] + untriedWarnings
    }
    guard let denied else { return untriedWarnings }
    if denied.isEmpty { return [] }

    let paths = denied.map { redacted($0) }.joined(separator: " and ")
    let problem =
      "with this pair, the service (User=\(service["User"])) cannot read \(paths), so its next "
      + "start fails"
    guard isBinding else { return ["\(problem); \(remedy)"] }
    throw CommandError(
      exitCode: .configuration,
      message: "\(problem); \(remedy). Or add --force, and change the files' access yourself")
  }

  /// The live paths of the files that the copy may not open; nil if no copy can run.
  private func deniedPaths() throws(CommandError) -> [String]? {
    let installedPaths = installation.pathsToTry
    let tried = installedPaths.map { path in
      installation.changes.first { $0.path == path }?.stagedPath ?? path
    }
    guard let codes = try host.openAsService(tried) else { return nil }
    let denied = zip(installedPaths, codes).filter { _, code in code == EACCES }.map { path, _ in
      path
    }
    // A sandbox that mounts single files does not show the staged ones, for example.
    if denied.isEmpty, let index = codes.firstIndex(where: { $0 != 0 }) {
      throw CommandError(
        exitCode: .osError,
        message: "\(redacted(tried[index])): \(SystemError.text(of: codes[index]))")
    }
    return denied
  }

  private var untriedWarnings: [String] {
    installation.changedAccess.map { file in
      "\(file.path) has new permissions, because \(file.reason), so the service may be unable to "
        + "read it; \(remedy)"
    }
  }

  /// The repeated command gives the files to that group, which only a new process has.
  private var remedy: String {
    "add SupplementaryGroups=\(host.layout.group) to the unit, "
      + InstallCertificate.stepsAfterUnitChange
  }
}
