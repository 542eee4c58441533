import Configuration
import Sys

/// Where the relative paths of a command line begin.
struct WorkingDirectory {
  /// Nil if the directory has been deleted.
  private let physical: String?
  /// The shell's `$PWD`, which keeps the links that led here. A renewal may move such a link.
  private let logical: String?

  init(environment: [String: String], on host: any Host) {
    physical = host.resolvedPath(".")
    let shells = environment["PWD"] ?? ""
    logical = shells.hasPrefix("/") && host.resolvedPath(shells) == physical ? shells : physical
  }

  /// Resolves no link in `file`.
  func absolute(_ file: String) throws(CommandError) -> String {
    if file.hasPrefix("/") { return file }
    guard let physical, let logical else {
      throw CommandError(
        exitCode: .noInput,
        message: "\(redacted(file)): the working directory is gone; give an absolute path")
    }
    // The service may be unable to enter the directories that a leading `..` leaves.
    let names = pathNames(in: file)
    let levels = names.prefix { $0 == ".." }.count
    let start = pathNames(in: levels == 0 ? logical : physical).dropLast(levels)
    return "/" + (start + names.dropFirst(levels)).joined(separator: "/")
  }
}
