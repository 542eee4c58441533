import Configuration
import Sys

/// The directory in which the setup command was run, for making relative paths absolute.
struct WorkingDirectory {
  /// The directory with symbolic links resolved, or nil if it has been deleted.
  private let physical: String?
  /// The shell's `$PWD` if it is correct, or else `physical`. `$PWD` leaves symbolic links
  /// unresolved, so a stored path still finds the new files after a renewal repoints a link.
  private let logical: String?

  init(environment: [String: String], on host: any Host) {
    physical = host.resolvedPath(".")
    let shells = environment["PWD"] ?? ""
    logical = shells.hasPrefix("/") && host.resolvedPath(shells) == physical ? shells : physical
  }

  /// The absolute path of `file`. Symbolic links in `file` stay unresolved.
  func absolute(_ file: String) throws(CommandError) -> String {
    if file.hasPrefix("/") { return file }
    guard let physical, let logical else {
      throw CommandError(
        exitCode: .noInput,
        message: "\(redacted(file)): the working directory is gone; give an absolute path")
    }
    // Resolve each leading `..` here. The service may be unable to enter the working directory, and
    // so could not open a path that leads through it.
    let names = pathNames(in: file)
    let levels = names.prefix { $0 == ".." }.count
    let start = pathNames(in: levels == 0 ? logical : physical).dropLast(levels)
    return "/" + (start + names.dropFirst(levels)).joined(separator: "/")
  }
}
