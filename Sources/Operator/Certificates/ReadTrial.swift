import Configuration
import Glibc
import Sys

/// Tests whether the service could read a staged pair, by opening the files in a temporary copy of
/// its unit (`UnitCopy`). Owners, modes, ACLs, capabilities and the sandbox all affect access, so
/// only the kernel can tell.
///
/// The temporary unit has the service's user, groups and capabilities, and most of its sandbox.
/// Known limits:
///
/// - The temporary unit lacks `ExecStartPre=`, the credentials, the AppArmor profile, the mounts of
///   settings such as `StateDirectory=`, and any wrapper in `ExecStart=` that changes the user. So
///   the trial can fail wrongly, as when `ExecStartPre=` runs `chown` on the pair. The operator
///   then needs `--force`.
/// - If no temporary unit can run, each file whose permissions change gets a warning instead.
/// - Without D-Bus, a non-root user cannot query the unit, and so gets no warning.
struct ReadTrial {
  /// The service's unit. Its user is neither root nor in `Layout.group`, the group of new files.
  let service: SystemdUnit
  let installation: PairInstallation
  /// Whether an unreadable file fails the installation. If false, it only causes a warning.
  let isBinding: Bool
  let host: any Host

  /// Runs in the temporary unit. Returns 0 for each file that opens, and otherwise the errno.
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

  /// Runs the trial, and returns its warnings. The installation's changes must be staged.
  ///
  /// - Throws: If the service could not read the pair, and `isBinding` is set.
  func run() throws(CommandError) -> [String] {
    if installation.pathsToTry.isEmpty { return [] }
    let denied: [String]?
    do { denied = try deniedPaths() } catch {
      // If the trial cannot run, warn and let the installation go on. The unit may be broken while
      // its daemon still runs and needs the new certificate.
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

  /// The installed paths of the files that the service may not open. Nil if no temporary unit can
  /// run.
  private func deniedPaths() throws(CommandError) -> [String]? {
    let installedPaths = installation.pathsToTry
    let tried = installedPaths.map { path in
      installation.changes.first { $0.path == path }?.stagedPath ?? path
    }
    guard let codes = try host.openAsService(tried) else { return nil }
    let denied = zip(installedPaths, codes).filter { _, code in code == EACCES }.map { path, _ in
      path
    }
    // Any error but EACCES means that the trial itself has failed. For example, if the sandbox
    // mounts only the installed files, the trial cannot find the staged files beside them.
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

  /// The remedy has three steps: add `Layout.group` to the unit, repeat the install command to give
  /// the files that group, and restart to put the daemon in the group.
  private var remedy: String {
    "add SupplementaryGroups=\(host.layout.group) to the unit, "
      + InstallCertificate.stepsAfterUnitChange
  }
}
